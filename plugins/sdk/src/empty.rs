//! Decides whether empty values leave a request without a key. Many clients send `""` for a field that was not
//! set, and a key made from that value would be shared by all their operations.

use crate::{Config, Part, body, request};

/// The field `empty_is_missing` of a configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EmptyValues {
    /// Whether a single empty value makes the key count as missing. Otherwise an empty value is
    /// allowed together with values that identify the operation, such as an empty coupon with an
    /// order number.
    is_each_missing: bool,
}

impl EmptyValues {
    /// Reads this field from the configuration, and records any error in it.
    pub fn read(config: &mut Config) -> Self {
        Self { is_each_missing: config.boolean("empty_is_missing").unwrap_or(false) }
    }

    /// Whether the current request has no key from these parts, because of empty values.
    pub fn leave_no_key(self, parts: &[Part]) -> bool {
        self.judge(parts, is_empty)
    }

    /// With `empty_is_missing`, one empty part is enough. Otherwise all parts that could identify an operation
    /// must be empty, and there must be at least one such part.
    fn judge(self, parts: &[Part], is_empty: impl Fn(&Part) -> bool) -> bool {
        if self.is_each_missing {
            return parts.iter().any(is_empty);
        }
        let mut values = parts.iter().filter(|part| !is_context(part)).peekable();
        values.peek().is_some() && values.all(is_empty)
    }
}

/// Whether the part is equal for many operations, like the method or the caller, and so cannot identify one.
/// The path and the query are not such parts, because they may identify one, as in `/orders/42/refund`.
fn is_context(part: &Part) -> bool {
    matches!(
        part,
        Part::Text(_)
            | Part::Bytes(_)
            | Part::Method
            | Part::Route
            | Part::Principal
            | Part::MediaType
    )
}

/// Whether the request has this header, parameter or field, with only empty text in it.
fn is_empty(part: &Part) -> bool {
    fn are_empty(values: &[impl AsRef<[u8]>]) -> bool {
        !values.is_empty() && values.iter().all(|value| value.as_ref().is_empty())
    }
    match part {
        Part::Header(name) => are_empty(&request::header_values(name)),
        Part::QueryParam(name) => are_empty(&request::query_param(name)),
        Part::FormField(name) => body::form_field(name).is_ok_and(|values| are_empty(&values)),
        Part::JsonPointer(at) => body::json(at).is_ok_and(|text| text.as_deref() == Some("\"\"")),
        Part::Text(_)
        | Part::Bytes(_)
        | Part::Method
        | Part::Route
        | Part::Path
        | Part::Query
        | Part::Principal
        | Part::PathParam(_)
        | Part::MediaType
        | Part::BodyBytes
        | Part::BodyJson
        | Part::JsonWithout(_)
        | Part::BodyMultipart
        | Part::FormWithout(_)
        | Part::Other(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::words;

    #[test]
    fn an_empty_value_leaves_no_key_unless_another_value_identifies_the_operation() {
        let empty = Part::FormField("empty".into());
        for (key, by_default, if_each_is_missing) in [
            ("form:empty", true, true),
            ("method route principal text:a form:empty", true, true),
            ("path form:empty", false, true),
            ("form:order form:empty", false, true),
            ("path-param:order form:empty", false, true),
            ("body form:empty", false, true),
            ("form:order", false, false),
            ("method path", false, false),
        ] {
            let parts: Vec<Part> =
                key.split(' ').map(|word| words::parse(word).expect("a part")).collect();
            let judge = |is_each_missing| {
                EmptyValues { is_each_missing }.judge(&parts, |part| *part == empty)
            };
            assert_eq!((judge(false), judge(true)), (by_default, if_each_is_missing), "{key}");
        }
    }
}
