//! Parses the address from which a plugin's WebAssembly component is downloaded:
//! `oci://REGISTRY/REPOSITORY@sha256:DIGEST`, or a URL.

use std::fmt;
use std::str::FromStr;

use reqwest::Url;

use crate::digest::Digest;
use crate::error::Error;
use crate::options::Options;

/// The limits of the OCI distribution specification.
const REPOSITORY_BYTES_MAX: usize = 255;
const TAG_BYTES_MAX: usize = 128;

/// All names of Docker Hub. The first one serves the API.
pub(crate) const DOCKER_HUB: [&str; 3] = ["registry-1.docker.io", "docker.io", "index.docker.io"];

/// Where a component can be downloaded.
#[derive(Clone, PartialEq, Eq)]
pub enum Address {
    /// An artifact in an OCI registry.
    Registry(Reference),
    /// A file on a web server.
    Url(Url),
}

/// A repository in a registry, perhaps with a tag and with the digest of a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// `HOST` or `HOST:PORT`.
    pub(crate) registry: String,
    pub(crate) repository: String,
    pub(crate) tag: Option<String>,
    pub(crate) digest: Option<Digest>,
}

impl FromStr for Address {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        if without_oci(text).is_some() {
            return text.parse().map(Self::Registry);
        }
        let url =
            Url::parse(text).map_err(|error| Error::permanent(format!("not a URL: {error}")))?;
        if !matches!(url.scheme(), "https" | "http") {
            return Err(Error::permanent("the address must begin with oci:// or https://"));
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(credentials_in_address());
        }
        Ok(Self::Url(url))
    }
}

/// Leaves out the query, which is the credential of a signed URL.
impl fmt::Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Registry(reference) => reference.fmt(out),
            Self::Url(url) => write!(out, "{}{}", url.origin().ascii_serialization(), url.path()),
        }
    }
}

/// The prefix `oci://` is optional. The first segment is always the registry: there is no default.
impl FromStr for Reference {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let text = without_oci(text).unwrap_or(text);
        if text.contains("://") {
            return Err(Error::permanent("the address of a registry must begin with oci://"));
        }
        let Some((registry, rest)) = text.split_once('/') else {
            return Err(Error::permanent(
                "the address needs a registry and a repository, as in oci://ghcr.io/acme/order-key",
            ));
        };
        if registry.contains('@') {
            return Err(credentials_in_address());
        }
        if !is_registry(registry) {
            return Err(Error::permanent("the registry must be HOST or HOST:PORT"));
        }
        let (name, digest) = split(rest, '@');
        let (repository, tag) = split(name, ':');
        if !is_repository(repository) {
            return Err(Error::permanent(format!(
                "the repository must be lowercase letters and digits, joined by `.`, `_`, `-` or `/`, \
                 and at most {REPOSITORY_BYTES_MAX} characters"
            )));
        }
        if tag.is_some_and(|tag| !is_tag(tag)) {
            return Err(Error::permanent(format!(
                "the tag must be 1 to {TAG_BYTES_MAX} letters, digits, `_`, `.` and `-`, and not \
                 begin with `.` or `-`"
            )));
        }
        let invalid = || Error::permanent("the digest must be `sha256:` and 64 hexadecimal digits");
        Ok(Self {
            registry: registry.to_ascii_lowercase(),
            repository: repository.to_owned(),
            tag: tag.map(str::to_owned),
            digest: digest.map(|digest| Digest::parse(digest).ok_or_else(invalid)).transpose()?,
        })
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "oci://{}/{}", self.registry, self.repository)?;
        self.tag.iter().try_for_each(|tag| write!(out, ":{tag}"))?;
        self.digest.iter().try_for_each(|digest| write!(out, "@{digest}"))
    }
}

impl Reference {
    /// The registry, as `HOST` or `HOST:PORT`.
    pub fn registry(&self) -> &str {
        &self.registry
    }

    /// The same repository with this digest and no tag, as a policy names it.
    pub(crate) fn pinned(&self, digest: Digest) -> Self {
        Self { tag: None, digest: Some(digest), ..self.clone() }
    }

    /// The host and port of the registry's API.
    pub(crate) fn api_server(&self) -> &str {
        if DOCKER_HUB.contains(&self.registry.as_str()) { DOCKER_HUB[0] } else { &self.registry }
    }

    /// The repository's name in the API. Docker Hub keeps names without an owner below `library`.
    pub(crate) fn api_repository(&self) -> String {
        match self.api_server() == DOCKER_HUB[0] && !self.repository.contains('/') {
            true => format!("library/{}", self.repository),
            false => self.repository.clone(),
        }
    }

    /// The URL of `/v2/PATH`.
    pub(crate) fn api_url(&self, path: &str, options: &Options) -> Result<Url, Error> {
        let url = |scheme: &str| {
            Url::parse(&format!("{scheme}://{}/v2/{path}", self.api_server()))
                .map_err(|error| Error::permanent(format!("not a URL: {error}")))
        };
        let plain = url("http")?;
        if options.allows_plain(&plain) { Ok(plain) } else { url("https") }
    }
}

fn credentials_in_address() -> Error {
    Error::permanent("the address must not hold credentials: put them into a Docker configuration")
}

fn without_oci(text: &str) -> Option<&str> {
    let (scheme, rest) = text.split_once("://")?;
    scheme.eq_ignore_ascii_case("oci").then_some(rest)
}

fn split(text: &str, separator: char) -> (&str, Option<&str>) {
    text.split_once(separator).map_or((text, None), |(before, after)| (before, Some(after)))
}

fn is_registry(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte))
        && Url::parse(&format!("https://{text}")).is_ok()
}

fn is_repository(text: &str) -> bool {
    let is_plain = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit();
    let is_segment = |segment: &str| {
        segment.starts_with(is_plain)
            && segment.ends_with(is_plain)
            && segment
                .chars()
                .all(|character| is_plain(character) || matches!(character, '.' | '_' | '-'))
    };
    text.len() <= REPOSITORY_BYTES_MAX && text.split('/').all(is_segment)
}

fn is_tag(text: &str) -> bool {
    (1..=TAG_BYTES_MAX).contains(&text.len())
        && !text.starts_with(['.', '-'])
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;

    fn manifest_url(text: &str, plain: &[&str]) -> String {
        let mut options = Options::new(Duration::ZERO);
        options.plain_http = plain.iter().map(|server| (*server).to_owned()).collect();
        let reference: Reference = text.parse().expect("a reference");
        reference.api_url(&reference.api_repository(), &options).expect("a URL").into()
    }

    #[test]
    fn a_registry_is_reached_by_tls_unless_its_host_and_port_are_listed() {
        for (text, plain, url) in [
            ("oci://GHCR.io/acme/key:1.0", "", "https://ghcr.io/v2/acme/key"),
            ("oci://docker.io/key", "", "https://registry-1.docker.io/v2/library/key"),
            ("index.docker.io/acme/key", "", "https://registry-1.docker.io/v2/acme/key"),
            ("oci://registry/key", "Registry:80", "http://registry/v2/key"),
            ("oci://registry:5000/key", "registry", "https://registry:5000/v2/key"),
            ("oci://[::1]:5000/key", "[::1]:5000", "http://[::1]:5000/v2/key"),
            ("oci://localhost:5000/key", "", "https://localhost:5000/v2/key"),
        ] {
            assert_eq!(manifest_url(text, &[plain]), url);
        }
    }

    #[test]
    fn a_wrong_address_names_its_rule_and_repeats_no_credential() {
        for (text, rule) in [
            ("oci://order-key", "needs a registry"),
            ("oci:///key", "HOST or HOST:PORT"),
            ("oci://ghcr.io/Acme/key", "lowercase"),
            ("oci://ghcr.io/acme/../key", "lowercase"),
            ("oci://ghcr.io/key:", "the tag"),
            ("oci://ghcr.io/key@sha256:abcd", "64 hexadecimal"),
            ("oci://me:hunter2@ghcr.io/key", "credentials"),
            ("https://me:hunter2@example.com/key.wasm", "credentials"),
            ("ftp://me:hunter2@example.com/key.wasm", "must begin"),
        ] {
            let error = text.parse::<Address>().err().expect(text).to_string();
            assert!(error.contains(rule) && !error.contains("hunter2"), "{text}: {error}");
        }
        let signed: Address = "https://example.com/k.wasm?sig=hunter2".parse().expect("a URL");
        assert_eq!(signed.to_string(), "https://example.com/k.wasm");
    }

    proptest! {
        #[test]
        fn fuzz_an_accepted_reference_stays_in_its_repository_and_reads_back(
            text in "[aB1.:@é\\[\\]-]{0,5}(/[a1._%?#é-]{0,4}){0,3}(:[aB./]{0,3})?(@sha256:[0aF]{63,64})?",
        ) {
            if let Ok(reference) = text.parse::<Reference>() {
                let url = reference.api_url(&reference.repository, &Options::new(Duration::ZERO));
                let path = url.expect("a URL").path().to_owned();
                prop_assert_eq!(path, format!("/v2/{}", reference.repository));
                prop_assert_eq!(reference.to_string().parse::<Reference>().ok(), Some(reference));
            }
        }
    }
}
