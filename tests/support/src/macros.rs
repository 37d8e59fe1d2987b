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
#[macro_export]
macro_rules! case {
    (on all, $($case:tt)*) => {
        $crate::case!(@tests [embedded Embedded, redis Redis, postgres Postgres] $($case)*);
    };
    (on shared because $reason:literal, $($case:tt)*) => {
        $crate::case!(@tests [redis Redis, postgres Postgres] $($case)*);
    };
    (on redis because $reason:literal, $($case:tt)*) => {
        $crate::case!(@tests [redis Redis] $($case)*);
    };
    (on $($other:tt)*) => {
        compile_error!(r#"write `on all`, or say why not: `on shared because "…"`, `on redis because "…"`"#);
    };
    (@tests [$($test:ident $kind:ident),+] $(#[$meta:meta])* async fn $name:ident($store:ident) $body:block) => {
        $(#[$meta])*
        mod $name {
            use super::*;
            async fn case($store: $crate::StoreKind) $body
            $(
                #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
                async fn $test() {
                    case($crate::StoreKind::$kind).await;
                }
            )+
        }
    };
}
