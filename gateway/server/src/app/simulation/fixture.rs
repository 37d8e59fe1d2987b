//! What all histories share: the compiled plugins, the files of the authenticators, and the callers' credentials.

use std::collections::HashMap;
use std::path::PathBuf;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use oncegate_config::layers::Environment;
use oncegate_core::hex;
use oncegate_operations::{ApiKey, Issuer, Token};
use oncegate_plugin_host::{Host, Limits};
use oncegate_policy::loading::Draft;
use parking_lot::Mutex;
use serde_json::json;
use sha2::{Digest, Sha256};
use tempfile::TempDir;

use super::policy_file::{self, issuer_name};
use crate::generation::Generation;

pub(super) const PARTNERS: [&str; 2] = ["acme", "zenith"];
pub(super) const ISSUERS: [Issuer; 2] = [Issuer::North, Issuer::South];

pub(super) struct Fixture {
    pub(super) host: Host,
    /// The host keeps a compiled plugin only while a generation uses it.
    _all_plugins: Generation,
    directory: TempDir,
    /// Each token is signed once.
    tokens: Mutex<HashMap<Token, String>>,
}

impl Fixture {
    pub(super) fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let write = |name: &str, text: String| {
            std::fs::write(directory.path().join(name), text).expect("written")
        };
        for issuer in ISSUERS {
            let public = BASE64_URL_SAFE_NO_PAD.encode(key_of(issuer).public_key());
            let keys = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": public }] });
            write(&format!("{}.json", issuer_name(issuer)), keys.to_string());
        }
        let keys =
            PARTNERS.into_iter().flat_map(|owner| [0, 1].map(|serial| ApiKey { owner, serial }));
        let line =
            |key: ApiKey| format!("{} {}\n", hex(&Sha256::digest(api_key_text(key))), key.owner);
        write("partners.txt", keys.map(line).collect());

        // A busy machine must not change a history.
        let limits = Limits { wall_time: std::time::Duration::from_secs(60), ..Limits::default() };
        let host = Host::new(limits).expect("an engine");
        let draft =
            Draft::of_text(&directory.path().join("all.toml"), policy_file::with_every_plugin());
        let loaded = draft.and_then(|draft| draft.load(&Environment::default())).expect("a policy");
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        let all_plugins =
            runtime.block_on(Generation::build(1, &host, loaded)).expect("a generation");
        Self { host, _all_plugins: all_plugins, directory, tokens: Mutex::default() }
    }

    /// The path of every policy. The file is never written, because a [`Draft`] holds its text.
    pub(super) fn policy_path(&self) -> PathBuf {
        self.directory.path().join("policy.toml")
    }

    /// The value of `Authorization`.
    pub(super) fn bearer(&self, token: Token) -> String {
        self.tokens.lock().entry(token).or_insert_with(|| format!("Bearer {}", sign(token))).clone()
    }
}

pub(super) fn api_key_text(key: ApiKey) -> String {
    format!("{}-key-{}", key.owner, key.serial)
}

fn key_of(issuer: Issuer) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&Sha256::digest(issuer_name(issuer))).expect("a key")
}

fn sign(token: Token) -> String {
    /// The JWT library reads the real clock.
    const YEAR_2200: u64 = 7_258_118_400;
    let (issuer, mut claims) = match token {
        Token::User { issuer, name, tenant: [org, team], serial } => {
            (issuer, json!({ "sub": name, "org": org, "team": team, "jti": serial.to_string() }))
        }
        Token::Machine { issuer, has_subject: true, serial } => {
            (issuer, json!({ "sub": "kiosk", "client_id": "kiosk", "jti": serial.to_string() }))
        }
        Token::Machine { issuer, has_subject: false, serial } => {
            (issuer, json!({ "client_id": "storefront", "jti": serial.to_string() }))
        }
        Token::Placeholder => return "null".to_owned(),
    };
    claims["iss"] = issuer_name(issuer).into();
    claims["aud"] = "shop".into();
    claims["exp"] = YEAR_2200.into();
    let parts = [json!({ "alg": "EdDSA" }), claims]
        .map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string()));
    let signed = parts.join(".");
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(key_of(issuer).sign(signed.as_bytes())))
}
