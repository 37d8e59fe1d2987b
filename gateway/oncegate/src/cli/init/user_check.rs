//! The options of `oncegate init` for an API with signed-in users. They say how the gateway finds the user
//! behind a credential: from a JWT, or by asking a userinfo endpoint. Keys then belong to the user, so a
//! retry is recognised even after a token was refreshed.

use clap::Args;
use oncegate_policy::definitions::TenantField;
use oncegate_policy::init::{Caller, Issuer, UserCheck, Userinfo, is_jwt};
use oncegate_policy::values::JsonPointer;

use super::questions::{AUDIENCE, ISSUER};
use crate::cli::failure::Failure;

#[derive(Args)]
pub(super) struct UserOptions {
    /// With `--caller jwt`: your OpenID provider, exactly as it appears in the `iss` claim of its
    /// tokens.
    #[arg(long, value_name = "URL")]
    issuer: Option<String>,
    /// With `--caller jwt`: the `aud` claim of the tokens for your API. Join several with commas.
    #[arg(long, value_name = "AUDIENCE")]
    audience: Option<String>,
    /// For other tokens and for session cookies: an endpoint that responds to a GET with the
    /// signed-in user as JSON. A path of your application, such as /me, or a URL.
    #[arg(long, value_name = "ENDPOINT")]
    userinfo: Option<String>,
    /// The field of that JSON which identifies the user, such as /user/id. The default is /id, or /sub
    /// if the path contains `userinfo`.
    #[arg(long, value_name = "POINTER", requires = "userinfo")]
    user_id: Option<String>,
    /// The claim of the token, or the field of that JSON, that identifies the user's organization
    /// or tenant. Give a name, or a JSON pointer such as /org/id. Repeat it for several. With
    /// `--caller jwt` or a provider's `userinfo` endpoint, the usual claims such as org_id are
    /// always included.
    #[arg(long, value_name = "CLAIM")]
    tenant: Vec<String>,
}

impl UserOptions {
    /// The values of `--tenant`. `check` is the result of [`Self::answer`].
    pub(super) fn tenant(&self, check: Option<&UserCheck>) -> Result<Vec<TenantField>, Failure> {
        if check.is_none() && !self.tenant.is_empty() {
            return Err(invalid("--tenant", "needs `--caller jwt` or --userinfo"));
        }
        let fields = self.tenant.iter().map(|text| TenantField::parse(text));
        fields.collect::<Result<_, _>>().map_err(|rule| invalid("--tenant", &rule))
    }

    /// How the gateway finds the user, from the options or by asking. `None` if keys belong to the
    /// credential itself.
    pub(super) fn answer(
        &self,
        caller: &Caller,
        can_ask: bool,
    ) -> Result<Option<UserCheck>, Failure> {
        if is_jwt(caller) {
            return self.jwt(can_ask).map(Some);
        }
        if self.issuer.is_some() || self.audience.is_some() {
            return Err(invalid("--issuer and --audience", "need `--caller jwt`"));
        }
        let Some(userinfo) = &self.userinfo else { return Ok(None) };
        if *caller == Caller::default() {
            return Err(invalid(
                "--userinfo",
                "needs the credential in --caller: `authorization`, header:NAME or cookie:NAME",
            ));
        }
        let userinfo = Userinfo::parse(userinfo).map_err(|rule| invalid("--userinfo", &rule))?;
        let field = self.user_id.as_deref().map(JsonPointer::parse).transpose();
        let field = field
            .map_err(|_| invalid("--user-id", "must be a JSON pointer, such as /id or /user/id"))?;
        Ok(Some(UserCheck::Userinfo(userinfo, field)))
    }

    fn jwt(&self, can_ask: bool) -> Result<UserCheck, Failure> {
        if self.userinfo.is_some() {
            return Err(invalid("--userinfo", "needs `--caller authorization` in place of `jwt`"));
        }
        let options = [(&ISSUER, &self.issuer), (&AUDIENCE, &self.audience)];
        let missing = options.iter().filter(|(_, given)| given.is_none() && !can_ask);
        let lines: Vec<String> = missing.map(|(question, _)| question.missing()).collect();
        if !lines.is_empty() {
            return Err(Failure::Invalid(lines.join("\n")));
        }
        let issuer = ISSUER.answer(self.issuer.as_deref(), Issuer::parse)?;
        let audiences = AUDIENCE.answer(self.audience.as_deref(), |text| {
            let audience_list: Vec<String> =
                text.split(',').map(|audience| audience.trim().to_owned()).collect();
            match audience_list.iter().any(String::is_empty) {
                true => Err("must not be empty".to_owned()),
                false => Ok(audience_list),
            }
        })?;
        Ok(UserCheck::Jwt(issuer, audiences))
    }
}

fn invalid(option: &str, rule: &str) -> Failure {
    Failure::Invalid(format!("{option}: {rule}"))
}
