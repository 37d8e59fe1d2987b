//! The simple interface of the SDK: write a key plugin as one function from the request to a decision. See
//! [`plugin!`](crate::plugin).

extern crate std;

mod error;
mod request;
mod value;

use alloc::boxed::Box;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

pub use serde_json;

pub use self::error::{Error, Result};
pub use self::request::Request;
pub use self::value::KeyValue;
pub use crate::Decision;
use crate::{KeySource, Manifest, Part, Problem, Tracking, log};

/// The key of a request. `.into()` makes it a [`Decision`], which is `Pass` if a value is missing.
#[must_use]
pub struct Key(Option<Tracking>);

impl Key {
    /// The client's own key, which goes to the API as it is. An empty one is no key.
    pub fn client(key: impl Into<String>) -> Self {
        let key = key.into();
        Self((!key.is_empty()).then(|| crate::tracking(KeySource::Client(key))))
    }

    /// A hash of these values. If one is `None`, null or empty, the request has no key.
    pub fn derived(values: &[&dyn KeyValue]) -> Self {
        let is_missing = values.is_empty() || values.iter().any(|value| value.is_missing());
        Self((!is_missing).then(|| crate::tracking(KeySource::Derived(parts(values)))))
    }

    /// How long the key is remembered. The route's `retention_max` caps it.
    pub fn retention(self, duration: Duration) -> Self {
        let retention_ms = Some(duration.as_millis().try_into().unwrap_or(u64::MAX));
        Self(self.0.map(|tracking| Tracking { retention_ms, ..tracking }))
    }

    /// What a retry must repeat besides method, path and query. By default, the whole body.
    pub fn fingerprint(self, values: &[&dyn KeyValue]) -> Self {
        let mut fingerprint = vec![Part::Method, Part::Path, Part::Query];
        fingerprint.extend(parts(values));
        Self(self.0.map(|tracking| Tracking { fingerprint, ..tracking }))
    }

    /// Divides the route's scope further: requests that differ in these values have separate keys.
    pub fn scope(self, values: &[&dyn KeyValue]) -> Self {
        Self(self.0.map(|tracking| Tracking { scope: parts(values), ..tracking }))
    }
}

impl From<Key> for Decision {
    fn from(key: Key) -> Self {
        key.0.map_or(Self::Pass, Self::Track)
    }
}

/// Refuses the request with 400. The client gets `detail`.
pub fn reject(detail: impl Into<String>) -> Decision {
    crate::bad_request("key-invalid", detail)
}

fn parts(values: &[&dyn KeyValue]) -> Vec<Part> {
    values.iter().map(|value| value.to_part()).collect()
}

/// Makes a function the plugin of this component.
///
/// - `plugin!(derive)` takes a `fn(&Request) -> Result<Decision>`.
/// - `plugin!(derive, config = Settings)` also passes it a `&Settings`, which serde reads from the
///   policy's `config` when the plugin loads.
/// - Methods of [`Manifest`] may follow: `plugin!(derive, asks_for("an order"), reads_principal())`.
#[macro_export]
macro_rules! plugin {
    ($derive:path, config = $config:ty $(, $option:ident $arguments:tt)* $(,)?) => {
        $crate::plugin!(@export $derive, $config, $crate::key::serde_json::from_str $(, $option $arguments)*);
    };
    ($derive:path $(, $option:ident $arguments:tt)* $(,)?) => {
        $crate::plugin!(@export |request, _| $derive(request), (), $crate::key::no_config $(, $option $arguments)*);
    };
    // The internal rule that both forms above expand to. `$parse` turns the configuration's text into
    // `$config`.
    (@export $derive:expr, $config:ty, $parse:path $(, $option:ident $arguments:tt)*) => {
        const _: () = {
            use ::core::result::Result;

            struct KeyPlugin($crate::key::Request, $config);

            impl $crate::Plugin for KeyPlugin {
                fn configure(text: &str) -> Result<(Self, $crate::Manifest), Vec<$crate::Problem>> {
                    let manifest = $crate::manifest(env!("CARGO_PKG_NAME"), env!("CARGO_PKG_VERSION"));
                    let manifest = manifest $(.$option $arguments)* .reads_body().decodes_body();
                    let request = $crate::key::start(&manifest);
                    let config = $parse(text).map_err($crate::key::config_problems)?;
                    Ok((Self(request, config), manifest))
                }

                fn derive(&self) -> Result<$crate::Decision, String> {
                    ($derive)(&self.0, &self.1).or_else($crate::key::Error::into_result)
                }
            }

            $crate::export!(KeyPlugin);
        };
    };
}

/// For `plugin!`: installs the panic hook, and makes the `Request` that the plugin's function gets.
#[doc(hidden)]
pub fn start(manifest: &Manifest) -> Request {
    // A panic ends in a WebAssembly trap, which has no message. The gateway shows the last logged error
    // instead.
    std::panic::set_hook(Box::new(|panic| {
        log::write(log::Level::Error, &alloc::format!("{panic}"))
    }));
    Request { needs: manifest.needs }
}

/// For `plugin!` without `config = TYPE`: accepts only an empty configuration.
#[doc(hidden)]
pub fn no_config(text: &str) -> Result<(), &'static str> {
    (text == "{}").then_some(()).ok_or("unknown setting; `plugin!` has no `config = TYPE`")
}

/// For `plugin!`: reports a parse error as a problem of the whole configuration.
#[doc(hidden)]
pub fn config_problems(error: impl ToString) -> Vec<Problem> {
    vec![Problem { at: String::new(), message: error.to_string() }]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_missing_value_never_becomes_a_key() {
        let missing: [&dyn KeyValue; 6] =
            [&"", &None::<u32>, &Some(""), &json!(null), &json!(""), &json!([])];
        for value in missing {
            assert_eq!(Decision::from(Key::derived(&[&"shop", value])), Decision::Pass);
        }
        assert_eq!(Decision::from(Key::client("")), Decision::Pass);
        let zeros = KeySource::Derived(vec![Part::Text("0".into()); 2]);
        assert_eq!(Decision::from(Key::derived(&[&0, &json!(0)])), crate::track(zeros));
    }

    #[test]
    fn a_list_or_object_is_missing_only_if_all_its_values_are() {
        let missing: [&dyn KeyValue; 4] = [
            &json!({ "shop": null, "order": "" }),
            &json!([[], { "lines": [null, {}] }]),
            &Some(json!([null])),
            &vec![String::new(); 2],
        ];
        for value in missing {
            assert_eq!(Decision::from(Key::derived(&[&"shop", value])), Decision::Pass);
        }
        let present: [&dyn KeyValue; 5] = [
            &json!({ "id": 1, "note": null }),
            &json!([null, [false]]),
            &json!({ "lines": [0] }),
            &vec![String::new(), "a".into()],
            &vec![0_u8],
        ];
        for (index, value) in present.iter().enumerate() {
            assert!(!value.is_missing(), "value {index}");
        }
    }
}
