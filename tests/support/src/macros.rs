//! `case!`: one case, one test for each store.

/// Defines one test for each store.
///
/// `case!(on all, async fn name(store) { … })` becomes a module `name` with the tests `embedded`, `redis` and
/// `postgres`. A case that leaves out a store must say why:
///
/// - `on shared because "it needs two gateways"` runs on Redis and PostgreSQL;
/// - `on redis because "only Redis evicts"` runs on Redis.
///
/// So every case runs on Redis. The profiles in `.config/nextest.toml` rely on that.
///
/// Plain `cargo test` ignores the tests on Redis and PostgreSQL. It also ignores a case that is written
/// `on all with guests`, because that one compiles a plugin.
#[macro_export]
macro_rules! case {
    (on all, $($case:tt)*) => {
        $crate::case!(@tests [embedded Embedded, redis Redis setup, postgres Postgres setup] $($case)*);
    };
    (on all with guests, $($case:tt)*) => {
        $crate::case!(@tests [embedded Embedded setup, redis Redis setup, postgres Postgres setup] $($case)*);
    };
    (on shared because $reason:literal, $($case:tt)*) => {
        $crate::case!(@tests [redis Redis setup, postgres Postgres setup] $($case)*);
    };
    (on redis because $reason:literal, $($case:tt)*) => {
        $crate::case!(@tests [redis Redis setup] $($case)*);
    };
    (on $($other:tt)*) => {
        compile_error!(r#"write `on all`, or say why not: `on shared because "…"`, `on redis because "…"`"#);
    };
    (
        @tests [$($test:ident $kind:ident $($needs:ident)?),+]
        $(#[$meta:meta])* async fn $name:ident($store:ident) $body:block
    ) => {
        $(#[$meta])*
        mod $name {
            use super::*;
            async fn case($store: $crate::StoreKind) $body
            $($crate::case! {
                @needs [$($needs)?]
                #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
                async fn $test() {
                    case($crate::StoreKind::$kind).await;
                }
            })+
        }
    };
    (@needs [] $($test:tt)*) => { $($test)* };
    (@needs [setup] $($test:tt)*) => { $crate::needs_setup! { $($test)* } };
}

/// Marks a test that needs what `tests/setup.sh` installs. With the feature `setup`, it runs.
#[cfg(feature = "setup")]
#[macro_export]
macro_rules! needs_setup {
    ($($test:tt)*) => { $($test)* };
}

/// Marks a test that needs what `tests/setup.sh` installs. Without the feature `setup`, it is ignored.
#[cfg(not(feature = "setup"))]
#[macro_export]
macro_rules! needs_setup {
    ($($test:tt)*) => {
        #[ignore = "needs a server or a tool that `make test` installs"]
        $($test)*
    };
}
