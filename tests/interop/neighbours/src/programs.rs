//! The programs on both sides of the gateway, and how each is run. `tests/setup.sh neighbours`
//! installs them.

use oncegate_test_support::nginx;
use oncegate_test_support::program::Program;

/// Every proxy gets the port of its `{service}`, and some get the `{host}` that they serve.
pub const ENVOY: Program = Program {
    name: "Envoy",
    command: "envoy",
    arguments: &["-c", "envoy.yaml", "--disable-hot-restart", "--concurrency", "1", "-l", "error"],
    files: &[("envoy.yaml", include_str!("../programs/envoy.yaml"))],
    version: &["--version"],
};

/// It retries once, and tells how often it has tried.
pub const ENVOY_RETRYING: Program =
    Program { files: &[("envoy.yaml", include_str!("../programs/envoy-retrying.yaml"))], ..ENVOY };

/// It retries twice after a 5xx, a reset, or `{patience}` without a response.
pub const ENVOY_MESH: Program =
    Program { files: &[("envoy.yaml", include_str!("../programs/envoy-mesh.yaml"))], ..ENVOY };

/// Further `{rules}` of its server are the caller's.
pub const NGINX_PROXY: Program = Program {
    files: &[nginx::MAIN, ("http.conf", include_str!("../programs/nginx-proxy.conf"))],
    ..nginx::NGINX
};

/// With the keep-alive timeout `{patience}`.
pub const NGINX: Program = Program {
    files: &[nginx::MAIN, ("http.conf", include_str!("../programs/nginx-service.conf"))],
    ..NGINX_PROXY
};

/// A proxy.
pub const APACHE_PROXY: Program = Program {
    name: "Apache",
    command: "apache2",
    arguments: &["-D", "FOREGROUND", "-d", "{dir}", "-f", "{dir}/apache.conf"],
    files: &[("apache.conf", include_str!("../programs/apache-proxy.conf"))],
    version: &["-v"],
};

/// A service.
pub const APACHE: Program = Program {
    files: &[("apache.conf", include_str!("../programs/apache-service.conf"))],
    ..APACHE_PROXY
};

/// A proxy that refuses `/refused` itself.
pub const HAPROXY: Program = Program {
    name: "HAProxy",
    command: "haproxy",
    arguments: &["-db", "-f", "haproxy.cfg"],
    files: &[("haproxy.cfg", include_str!("../programs/haproxy.cfg"))],
    version: &["-v"],
};

/// A proxy that takes requests by HTTP/2.
pub const HAPROXY_HTTP2: Program =
    Program { files: &[("haproxy.cfg", include_str!("../programs/haproxy-http2.cfg"))], ..HAPROXY };

/// A service behind `http.TimeoutHandler` with this `{page}`, compiled by the setup.
pub const GO_SERVICE: Program = Program {
    name: "Go's net/http",
    command: "go-service",
    arguments: &["127.0.0.1:{port}", "{page}"],
    files: &[],
    version: &[],
};

/// Runs a `{script}` in a sandbox that has no network but its own loopback.
pub const GVISOR: Program = Program {
    name: "gVisor",
    command: "unshare",
    arguments: &[
        "--map-root-user",
        "--net",
        "--mount",
        "runsc",
        "--root={dir}/state",
        "--rootless",
        "--network=none",
        "--ignore-cgroups",
        "do",
        "sh",
        "{script}",
        "{oncegate}",
        "{service}",
    ],
    files: &[
        ("sandbox.sh", include_str!("../programs/sandbox.sh")),
        ("oncegate.toml", include_str!("../programs/sandbox.toml")),
    ],
    version: &["runsc", "--version"],
};

/// A proxy, compiled by the setup.
pub const GO_PROXY: Program = Program {
    name: "Go's ReverseProxy",
    command: "go-proxy",
    arguments: &["127.0.0.1:{port}", "http://127.0.0.1:{service}"],
    files: &[],
    version: &[],
};

/// A service.
pub const NODE: Program = Program {
    name: "Node",
    command: "node",
    arguments: &["service.js"],
    files: &[("service.js", include_str!("../programs/node.js"))],
    version: &["--version"],
};

/// A service that refuses `/refused`. Threads, since its other workers keep no connections.
pub const GUNICORN: Program = Program {
    name: "gunicorn",
    command: "gunicorn",
    arguments: &["--threads", "4", "--bind", "127.0.0.1:{port}", "service:application"],
    files: &[("service.py", include_str!("../programs/wsgi.py"))],
    version: &["--version"],
};

/// A service written with FastAPI.
pub const UVICORN: Program = Program {
    name: "uvicorn",
    command: "uvicorn",
    arguments: &["--port", "{port}", "service:app"],
    files: &[("service.py", include_str!("../programs/asgi.py"))],
    version: &["--version"],
};

/// A service that refuses everything.
pub const JETTY: Program = Program {
    name: "Jetty",
    command: "java",
    arguments: &["-cp", JETTY_CLASSES, JETTY_SERVICE, "{port}"],
    files: &[],
    version: &["-cp", JETTY_CLASSES, JETTY_SERVICE],
};

const JETTY_SERVICE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/programs/Refusing.java");

/// Debian's libjetty9-java.
const JETTY_CLASSES: &str = "/usr/share/java/jetty9-server.jar:/usr/share/java/jetty9-http.jar:\
    /usr/share/java/jetty9-io.jar:/usr/share/java/jetty9-util.jar:/usr/share/java/servlet-api.jar";

/// A store. `RedisServer` starts it, with its own arguments.
pub const REDIS_7: Program = Program {
    name: "Redis",
    command: "redis-server",
    arguments: &[],
    files: &[],
    version: &["--version"],
};

/// A newer Redis.
pub const REDIS_8: Program = Program { command: "redis-server-8", ..REDIS_7 };

/// Valkey, a fork of Redis.
pub const VALKEY: Program = Program { name: "Valkey", command: "valkey-server", ..REDIS_7 };

/// Builds the `{library}` that makes `fsync` slow.
pub const SLOW_DISK: Program = Program {
    name: "cc",
    command: "cc",
    arguments: &["-shared", "-fPIC", "-o", "{library}", "slow.c", "-ldl"],
    files: &[("slow.c", include_str!("../programs/slow-disk.c"))],
    version: &["--version"],
};

/// The gateway itself, alone with a small disk. Its `{policy}` is the caller's.
pub const FULL_DISK: Program = Program {
    name: "tmpfs on Linux",
    command: "unshare",
    arguments: &["--map-root-user", "--mount", "sh", "full-disk.sh", "{oncegate}"],
    files: &[
        ("full-disk.sh", include_str!("../programs/full-disk.sh")),
        ("oncegate.toml", include_str!("../programs/full-disk.toml")),
    ],
    version: &["sh", "-c", "uname -r"],
};

/// The client of most rows.
pub const CURL: Program =
    Program { name: "curl", command: "curl", arguments: &[], files: &[], version: &["--version"] };

/// A page that pays, with what `tests/setup.sh neighbours` has installed for it.
pub const APOLLO: Program = Program {
    name: "Apollo Client",
    command: "node",
    arguments: &["pay.js", APOLLO_PACKAGES, "{url}"],
    files: &[("pay.js", include_str!("../programs/apollo/pay.js"))],
    version: &["-p", APOLLO_VERSION],
};

const APOLLO_PACKAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const APOLLO_VERSION: &str = concat!(
    "require('",
    env!("CARGO_MANIFEST_DIR"),
    "/../node_modules/@apollo/client/package.json').version"
);

/// Compresses bodies.
pub const GZIP: Program =
    Program { name: "gzip", command: "gzip", arguments: &[], files: &[], version: &["--version"] };

/// Builds a plugin from the template for TypeScript, as its author does.
pub const TYPESCRIPT: Program = Program {
    name: "TypeScript on Node",
    command: "sh",
    arguments: &["build.sh", "{oncegate}", "{component}"],
    files: &[
        ("build.sh", include_str!("../programs/typescript/build.sh")),
        ("cart.ts", include_str!("../programs/typescript/cart.ts")),
    ],
    version: &["-c", "exec node --version"],
};
