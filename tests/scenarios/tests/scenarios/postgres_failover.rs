//! The short forms of `make postgres-failover`.

use oncegate_rig::store::Setup;
use oncegate_scenarios::postgres_failover::run;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failovers_to_a_synchronous_standby_lose_nothing() {
    let verdict = run(3, Setup::Lossless).await.expect("it runs");
    assert!(verdict.is_good, "{verdict:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failover_to_an_asynchronous_standby_runs_keys_twice_and_is_reported() {
    let verdict = run(1, Setup::Asynchronous).await.expect("it runs");
    assert!(verdict.is_good, "{verdict:?}");
}
