//! Quotes the client wherever a plugin may: in the reason of a refusal and in an attribute.

use alloc::string::String;
use alloc::vec;

use oncegate_plugin_sdk::{Decision, Refusal, request};

pub(crate) fn misbehave() -> Result<Decision, String> {
    let written = request::header("x-hostile").unwrap_or_default();
    Ok(Decision::Reject(Refusal {
        status: 422,
        code: "coupon-unknown".into(),
        detail: alloc::format!("There is no coupon {written}"),
        attributes: vec![("coupon".into(), written)],
    }))
}
