//! The languages in which a plugin is one function: `plugins/conformance/sdk`.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::checks::in_plugins;
use super::environment::{BuildEnvironment, text};
use super::iteration::Project;

pub(super) struct Sdk {
    language: &'static str,
    /// The author's file.
    source: &'static str,
    /// The build commands that 0.6.0 printed, if they differ from today's. Scripts still have them.
    pub(super) released_build: Option<&'static str>,
}

const SDKS: [Sdk; 5] = [
    Sdk {
        language: "typescript",
        source: "src/plugin.ts",
        released_build: Some(
            "npx tsc\nnode --test out/*.test.js\n\
             npx componentize-qjs --wit wit --world plugin --js out/plugin.js --sync --stub-wasi -o order-key.wasm",
        ),
    },
    Sdk {
        language: "javascript",
        source: "plugin.js",
        released_build: Some(
            "node --test\n\
             npx componentize-qjs --wit wit --world plugin --js plugin.js --sync --stub-wasi -o order-key.wasm",
        ),
    },
    Sdk { language: "python", source: "plugin.py", released_build: None },
    Sdk {
        language: "go",
        source: "export_wit_world/plugin.go",
        released_build: Some(
            "GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -ldflags=\"-w -checklinkname=0\" -o module.wasm .\n\
             oncegate plugin componentize module.wasm -o order-key.wasm",
        ),
    },
    Sdk { language: "rust", source: "src/lib.rs", released_build: None },
];

const MISTAKES: &str = r#"{"url":"/shops/7","headers":[["X-Case","error"]]}
{"url":"/shops/7","headers":[["X-Case","config"]],"expect":{"key":"US-7"}}
"#;

impl Sdk {
    pub(super) fn of(language: &str) -> Option<&'static Self> {
        SDKS.iter().find(|sdk| sdk.language == language)
    }

    /// One build must meet all expectations but a wrong one, and show a print and an error.
    pub(super) fn check(
        &self,
        environment: &BuildEnvironment,
        project: &Project<'_>,
    ) -> Result<()> {
        let (shared, place) = (in_plugins("conformance/sdk"), environment.place(self.language));
        project.copy_over(&shared.join(self.language))?;
        let requests = fs::read_to_string(shared.join("requests.jsonl"))?;
        fs::write(place.join("requests.jsonl"), format!("{MISTAKES}{requests}"))?;
        let arguments = ["build", &text(&place), "--policy", &text(&place.join("sdk.toml"))];
        fs::copy(shared.join("policy.toml"), place.join("sdk.toml"))?;
        let output = environment.plugin(self.language, &arguments, 2)?;
        let output = output.printed + &output.besides;

        let source = fs::read_to_string(place.join(self.source))?;
        let line = source.lines().position(|line| line.ends_with("the error"));
        for once in [
            "printed      loading\n",
            "printed      hello Zoë\n",
            &format!("reports: {}:{}: ", self.source, line.context("the line of the error")? + 1),
            ": no rate\n",
            "requests.jsonl: line 2: expected the key US-7, but got EU-7\n",
            "expectations: 1 of ",
        ] {
            ensure!(output.matches(once).count() == 1, "{once:?} is not shown once:\n{output}");
        }
        Ok(())
    }
}
