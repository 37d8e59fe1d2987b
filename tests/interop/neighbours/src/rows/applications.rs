//! Whole applications behind the policy that `oncegate init` writes. [`crate::application`] has the rules.

use oncegate_test_support::program::Program;

use crate::application::Application;
use crate::row::{Case, Row};

pub(super) const ROWS: [Row; 4] = [
    Row {
        id: "E40",
        situation: "Gitea's API, git and npm: keys, slashes in names, large pushes and packages",
        cases: &[Case::full(&[GITEA.server, &GIT_AND_NPM], |_| {
            Box::pin(GITEA.compare(&GIT_AND_NPM))
        })],
    },
    Row {
        id: "E41",
        situation: "Gitea's pages in a browser: double clicks, and forms that scripts send",
        cases: &[Case::full(&[GITEA.server, &GITEA_PAGES], |_| {
            Box::pin(GITEA.compare(&GITEA_PAGES))
        })],
    },
    Row {
        id: "E42",
        situation: "Django's admin in a browser: double clicks to sign in, to save and to upload",
        cases: &[Case::full(&[DJANGO.server, &DJANGO_ADMIN], |_| {
            Box::pin(DJANGO.compare(&DJANGO_ADMIN))
        })],
    },
    Row {
        id: "E43",
        situation: "Kinto: the functional tests of its client, batches, and If-Match after a 412",
        cases: &[Case::full(&[KINTO.server, &KINTO_CLIENT], |_| {
            Box::pin(KINTO.compare(&KINTO_CLIENT))
        })],
    },
];

/// The path of a file in `programs/applications`.
macro_rules! source {
    ($name:literal) => {
        concat!(env!("CARGO_MANIFEST_DIR"), "/programs/applications/", $name)
    };
}

/// The path of something that `tests/setup.sh neighbours` has installed.
macro_rules! installed {
    ($name:literal) => {
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../../target/neighbours/", $name)
    };
}

const GITEA: Application = Application {
    server: &Program {
        name: "Gitea",
        command: "sh",
        arguments: &["gitea.sh", installed!("bin/gitea")],
        files: &[
            ("gitea.sh", include_str!(source!("gitea.sh"))),
            ("app.ini", include_str!(source!("gitea.ini"))),
        ],
        version: &["-c", "exec \"$0\" --version", installed!("bin/gitea")],
    },
    api: "json,forms",
    caller: "authorization,cookie:i_like_gitea",
};

const DJANGO: Application = Application {
    server: &Program {
        name: "Django",
        command: "django-python",
        arguments: &[source!("django_site.py"), "{port}"],
        files: &[("control.py", include_str!(source!("django_control.py")))],
        version: &["-m", "django", "--version"],
    },
    api: "forms",
    caller: "cookie:csrftoken",
};

const KINTO: Application = Application {
    server: &Program {
        name: "Kinto",
        command: installed!("kinto/bin/python"),
        arguments: &[source!("kinto_server.py"), "{port}"],
        files: &[("kinto.ini", include_str!(source!("kinto.ini")))],
        version: &["-c", "from importlib.metadata import version; print(version('kinto'))"],
    },
    api: "json",
    caller: "authorization",
};

const GIT_AND_NPM: Program = Program {
    name: "git and npm on Node",
    command: "node",
    arguments: &[source!("gitea-clients.mjs"), "{url}", "{service}"],
    files: &[],
    version: &["--version"],
};

const GITEA_PAGES: Program = Program {
    name: "Chromium",
    command: "node",
    arguments: &[source!("gitea-web.mjs"), "{url}", "{service}"],
    files: &[],
    version: &[
        "-p",
        "child_process.execFileSync(process.env.CHROMIUM || 'chromium', ['--version']) + ''",
    ],
};

const DJANGO_ADMIN: Program =
    Program { arguments: &[source!("django-admin.mjs"), "{url}", "{service}"], ..GITEA_PAGES };

const KINTO_CLIENT: Program = Program {
    name: "kinto-http",
    command: installed!("kinto/bin/python"),
    arguments: &[source!("kinto_scenario.py"), "{url}", "{service}"],
    files: &[],
    version: &["-c", "from importlib.metadata import version; print(version('kinto-http'))"],
};
