//! `only_forms` over plain HTTP, where browsers send no `Sec-Fetch-Mode`.

use oncegate_test_support::case;

use super::{Site, form};

case!(on all,
    async fn a_script_is_not_taken_for_a_form(store) {
        const PAGE: &str = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";
        let site = Site::forms(store, &[]).await;
        let with_origin = |path| form(path).header("Origin", "http://shop.test");
        let browser = |path, accept| {
            with_origin(path).header("User-Agent", "Mozilla/5.0").header("Accept", accept)
        };
        for script in [
            browser("/fetch", "*/*"),
            browser("/turbo", "text/vnd.turbo-stream.html, text/html, application/xhtml+xml"),
            form("/next").header("Next-Action", "7f"),
        ] {
            assert_eq!(site.outcomes(&[&script, &script]).await, "unprotected unprotected");
        }
        for form in [
            browser("/page", PAGE),
            browser("/upgrading", "*/*").header("Upgrade-Insecure-Requests", "1"),
            with_origin("/program").header("User-Agent", "curl/8"),
        ] {
            assert_eq!(site.outcomes(&[&form, &form]).await, "fresh replayed");
        }
    }
);

case!(on all,
    async fn the_upload_of_a_script_may_be_larger_than_a_form(store) {
        let site = Site::forms(store, &[("max_body", "'1KiB'")]).await;
        let upload =
            form("/upload").header("HX-Request", "true").body(format!("a={}", "x".repeat(4096)));
        assert_eq!(site.outcomes(&[&upload]).await, "unprotected");
    }
);
