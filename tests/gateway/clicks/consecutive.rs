//! `only_consecutive`: a form that comes again after another write of its caller is a new action.

use oncegate_test_support::operator::keys;
use oncegate_test_support::upstream::End;
use oncegate_test_support::world::KEY;
use oncegate_test_support::{Reply, Request, StoreKind, case};

use super::{FORM, Site, form, post, response_of, route};

const CONSECUTIVE: (&str, &str) = ("only_consecutive", "true");

async fn start(store: StoreKind) -> Site {
    Site::forms(store, &[CONSECUTIVE]).await
}

/// The names of the callers' values in Redis.
fn values(site: &Site) -> Vec<String> {
    site.store.cli(&["KEYS", "*deliveries*"]).split_whitespace().map(str::to_owned).collect()
}

case!(on all,
    async fn do_and_undo_run_each_time_and_a_resent_form_does_not(store) {
        let site = start(store).await;
        let (add, remove) = (&form("/add"), &form("/remove"));
        let outcomes = site.outcomes(&[add, add, remove, add, add, remove, remove, add]).await;
        assert_eq!(outcomes, "fresh replayed fresh fresh replayed fresh replayed fresh");
        let paths: Vec<_> = site.upstream.executions().into_iter().map(|run| run.target).collect();
        assert_eq!(paths, ["/add", "/remove", "/add", "/remove", "/add"]);
    }
);

case!(on all,
    async fn clicks_at_once_on_the_third_action_run_once_and_get_its_response(store) {
        let site = start(store).await;
        site.outcomes(&[&form("/add")]).await;
        for round in 1..=5 {
            site.outcomes(&[&form("/remove")]).await;
            let clicks: Vec<_> = (0..6).map(|n| site.gateway(n).spawn_send(form("/add"))).collect();
            for click in clicks {
                let expected = format!("{{\"run\":{}}}", 2 * round + 1);
                assert_eq!(click.await.expect("the client lives").text(), expected);
            }
            assert_eq!(site.upstream.runs(), 2 * round + 1);
        }
    }
);

case!(on all,
    async fn no_write_of_a_busy_caller_is_forgotten(store) {
        const WRITES: usize = 60;
        let site = start(store).await;
        let outcomes_at_once = async || {
            let send = |n| site.gateway(n).spawn_send(form(&format!("/add/{n}")));
            let mut outcomes = Vec::new();
            for sent in Vec::from_iter((0..WRITES).map(send)) {
                outcomes.push(sent.await.expect("the client lives").outcome().map(str::to_owned));
            }
            outcomes
        };
        let all_fresh = vec![Some("fresh".to_owned()); WRITES];

        assert_eq!(outcomes_at_once().await, all_fresh);
        assert_eq!(site.outcomes(&[&form("/remove")]).await, "fresh");
        // A write whose delivery was not noted would now be replayed.
        assert_eq!(outcomes_at_once().await, all_fresh);
        assert_eq!(site.upstream.runs(), 2 * WRITES + 1);
    }
);

case!(on all,
    async fn a_response_that_only_the_second_click_got_counts_as_delivered(store) {
        let site = start(store).await;
        let (first, gate) = site.begin(&form("/add"), Reply::counted(1)).await;
        site.leave(first).await;
        let second = site.click_again(1, &form("/add")).await;
        gate.open();
        assert_eq!(second.await.expect("the client lives").outcome(), Some("replayed"));
        assert_eq!(site.outcomes(&[&form("/remove"), &form("/add")]).await, "fresh fresh");
    }
);

case!(on all,
    async fn every_kind_of_write_of_the_caller_can_be_the_undo(store) {
        let site = start(store).await;
        let add = &form("/add");
        site.outcomes(&[add]).await;
        for (undo, outcome) in [
            (form("/other"), "fresh"),
            (post("/api").key(KEY).json("{}"), "fresh"),
            (post("/api").json("{}"), "unprotected"),
            (form("/remove").header("HX-Request", "true"), "unprotected"),
        ] {
            let outcomes = site.outcomes(&[&undo, add, add]).await;
            assert_eq!(outcomes, format!("{outcome} fresh replayed"), "{undo:?}");
        }
        site.upstream.next(Reply::nothing(End::Reset));
        assert_eq!(site.outcomes(&[&form("/lost"), add]).await, "unknown fresh");
    }
);

case!(on all,
    async fn an_upload_without_a_key_that_is_streamed_through_can_be_the_undo(store) {
        let upload = route("upload", "/upload").set(CONSECUTIVE.0, CONSECUTIVE.1);
        let add = route("add", "/add").set("key", "[\"form\"]").set(CONSECUTIVE.0, "true");
        let site =
            Site::start(store, |it| it.fingerprint("form", &["form"]).route(add).route(upload)).await;
        let upload = post("/upload").body(vec![b'x'; 2 << 20]);
        let outcomes = site.outcomes(&[&form("/add"), &upload, &form("/add")]).await;
        assert_eq!(outcomes, "fresh unprotected fresh");
    }
);

case!(on all,
    async fn what_is_no_write_of_the_caller_leaves_a_repeat_a_duplicate(store) {
        let site = start(store).await;
        let (add, paid) = (&form("/add"), &post("/api").key(KEY).json("{}"));
        site.outcomes(&[paid, add]).await;
        let stranger = Request::post("/remove").header("Content-Type", FORM).body("item=7");
        for between in [
            Request::get("/").header("Cookie", "sid=secret-of-ana"),
            stranger.clone().header("Cookie", "sid=ben"),
            stranger,
            form("/beacon"),
            paid.clone(),
        ] {
            let outcomes = site.outcomes(&[&between, add]).await;
            assert!(outcomes.ends_with(" replayed"), "{outcomes} after {between:?}");
        }
        site.upstream.next(Reply::status(307).header("Location", "/add"));
        assert_eq!(site.outcomes(&[&form("/moved"), add]).await, "released replayed");
    }
);

case!(on all,
    async fn a_key_that_the_client_sent_stays_a_duplicate(store) {
        let site = start(store).await;
        let add = &form("/add").key(KEY);
        assert_eq!(site.outcomes(&[add, &form("/remove"), add]).await, "fresh fresh replayed");
    }
);

case!(on all,
    async fn an_unknown_outcome_never_gives_way(store) {
        let site = start(store).await;
        site.upstream.next(Reply::nothing(End::Reset));
        let outcomes = site.outcomes(&[&form("/add"), &form("/remove"), &form("/add")]).await;
        assert_eq!((outcomes.as_str(), site.upstream.runs()), ("unknown fresh unknown", 2));
    }
);

case!(on all,
    async fn a_write_from_another_tab_while_a_form_runs_does_not_let_it_run_again(store) {
        let site = start(store).await;
        let (first, gate) = site.begin(&form("/add"), Reply::counted(1)).await;
        site.outcomes(&[&form("/remove")]).await;
        let second = site.click_again(1, &form("/add")).await;
        gate.open();
        let first = response_of(first).await;
        second.await.expect("the client lives").is_replay_of(first.is_fresh(201));
        site.gateway(1).send(form("/add")).await.is_replay_of(&first);
    }
);

case!(on all,
    async fn a_response_that_reached_nobody_is_replayed_after_other_writes(store) {
        let site = start(store).await;
        let (add, remove) = (&form("/add"), &form("/remove"));
        site.abandon(add).await;
        let outcomes = site.outcomes(&[remove, add, add, &form("/empty"), add]).await;
        assert_eq!(outcomes, "fresh replayed replayed fresh fresh");
    }
);

case!(on all,
    async fn an_action_whose_response_was_too_large_can_be_repeated_too(store) {
        let site = Site::forms(store, &[CONSECUTIVE, ("max_answer", "\"1KiB\"")]).await;
        site.upstream.next(Reply::status(200).body([b'x'; 2000]));
        let (export, change) = (&form("/export"), &form("/change"));
        let outcomes = site.outcomes(&[export, export, change, export]).await;
        assert_eq!(outcomes, "fresh tombstone fresh fresh");
    }
);

case!(on redis because "it damages values with commands of Redis",
    async fn a_repeat_is_a_duplicate_if_the_callers_value_is_lost_or_unreadable(store) {
        let site = start(store).await;
        for (path, damage) in [("/a", &["DEL"][..]), ("/b", &["APPEND", "x"]), ("/c", &["SET", ""])] {
            site.outcomes(&[&form(path), &post("/undo").json("{}")]).await;
            site.store.cli(&[&damage[..1], &[values(&site)[0].as_str()], &damage[1..]].concat());
            assert_eq!(site.outcomes(&[&form(path)]).await, "replayed", "{damage:?}");
        }
        // Redis now answers each read of it with an error.
        let name = values(&site).remove(0);
        site.store.cli(&["DEL", &name]);
        site.store.cli(&["LPUSH", &name, "x"]);
        let outcomes = site.outcomes(&[&form("/d"), &form("/undo"), &form("/d")]).await;
        assert_eq!(outcomes, "fresh fresh replayed");
    }
);

case!(on redis because "it reads the value with commands of Redis",
    async fn a_caller_has_one_value_that_expires_and_is_no_record(store) {
        let site = Site::forms(store, &[CONSECUTIVE, ("retention", "\"5m\"")]).await;
        site.outcomes(&[&form("/beacon"), &post("/script").json("{}")]).await;
        assert_eq!(values(&site), [""; 0], "no answer of such a route was delivered");

        site.outcomes(&[&form("/add"), &form("/other")]).await;
        let [name] = &values(&site)[..] else { panic!("one value: {:?}", values(&site)) };
        let seconds: u64 = site.store.cli(&["TTL", name]).trim().parse().expect("a lifetime");
        assert!((300..=360).contains(&seconds), "{seconds}");
        assert_eq!(site.store.cli(&["STRLEN", name]).trim(), "57");
        let listed = keys(site.gateway(0), "list", &["--state", "all", "--json"]).json();
        assert_eq!(listed["keys"].as_array().map(Vec::len), Some(3), "{listed}");
    }
);

case!(on all,
    async fn without_the_setting_a_repeat_is_a_duplicate(store) {
        let site = Site::forms(store, &[]).await;
        let outcomes = site.outcomes(&[&form("/add"), &form("/remove"), &form("/add")]).await;
        assert_eq!(outcomes, "fresh fresh replayed");
    }
);
