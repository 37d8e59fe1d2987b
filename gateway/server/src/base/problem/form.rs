//! Renders the body of an error response (a *problem*) in the format that the policy selects: problem details (RFC
//! 9457), Stripe's `error` object, or the operator's template.

use http::HeaderValue;
use oncegate_policy::responses::{ProblemForm, ProblemPart};
use serde::Serialize;
use serde_json::{Value, json};

/// The media type of problem details (RFC 9457).
const PROBLEM: HeaderValue = HeaderValue::from_static("application/problem+json");
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// The initial capacity of the body, enough for most problem details.
const USUAL_BYTES: usize = 320;

/// The fields that every form can use.
pub(super) struct ProblemFields<'a> {
    /// The URI of the problem. It is a web page if the operator has configured one.
    pub(super) kind: &'a str,
    /// Whether `kind` is the URL of a web page.
    pub(super) has_page: bool,
    /// The contract's `type`, which replaces that of every form.
    pub(super) contract_kind: Option<&'a str>,
    /// Whether the gateway's own code says that the key is at fault.
    pub(super) is_about_key: bool,
    pub(super) title: &'a str,
    pub(super) detail: &'a str,
    pub(super) status: u16,
    pub(super) code: &'a str,
    pub(super) retry: &'a str,
}

/// The members of problem details, in the order in which they are written.
#[derive(Serialize)]
struct ProblemDetails<'a> {
    code: &'a str,
    detail: &'a str,
    retry: &'a str,
    status: u16,
    title: &'a str,
    #[serde(rename = "type")]
    kind: &'a str,
}

impl ProblemFields<'_> {
    /// The media type and the body.
    pub(super) fn render(&self, form: &ProblemForm) -> (HeaderValue, Vec<u8>) {
        match form {
            ProblemForm::Problem => {
                let Self { title, detail, status, code, retry, .. } = *self;
                let kind = self.contract_kind.unwrap_or(self.kind);
                let details = ProblemDetails { code, detail, retry, status, title, kind };
                let mut body = Vec::with_capacity(USUAL_BYTES);
                serde_json::to_writer(&mut body, &details).expect("texts and a number are JSON");
                (PROBLEM, body)
            }
            ProblemForm::Error => (JSON, self.error().to_string().into()),
            ProblemForm::Template(template) => {
                (template.media_type.clone(), template.render(|part| self.part(part)).into())
            }
        }
    }

    /// The format of Stripe and of many APIs that copy it. Their SDKs look for the member `error`,
    /// and use its `message` for the exception.
    fn error(&self) -> Value {
        let mut error = json!({
            "type": self.contract_kind.unwrap_or(self.error_type()),
            "code": self.code,
            "message": format!("{}. {}", self.title, self.detail),
            "retry": self.retry,
        });
        if self.has_page {
            error["doc_url"] = self.kind.into();
        }
        json!({ "error": error })
    }

    /// A type that these SDKs know. They map most errors by status, but key errors have their own
    /// exception.
    fn error_type(&self) -> &'static str {
        if self.status >= 500 {
            "api_error"
        } else if self.is_about_key {
            "idempotency_error"
        } else {
            "invalid_request_error"
        }
    }

    fn part(&self, part: ProblemPart) -> Value {
        match part {
            ProblemPart::Type => self.contract_kind.unwrap_or(self.kind).into(),
            ProblemPart::Title => self.title.into(),
            ProblemPart::Detail => self.detail.into(),
            ProblemPart::Status => self.status.into(),
            ProblemPart::Code => self.code.into(),
            ProblemPart::Retry => self.retry.into(),
        }
    }
}
