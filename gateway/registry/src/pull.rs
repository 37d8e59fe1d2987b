//! Gets a plugin's WebAssembly component by its digest: from the disk cache, from an earlier download that is
//! still in memory, or from its server.

use std::time::Duration;

use bytes::Bytes;
use reqwest::Url;

use crate::address::{Address, Reference};
use crate::artifact::component_layer;
use crate::cache::{Cache, InUse};
use crate::digest::Digest;
use crate::error::{Error, blocking};
use crate::manifest::OCI_IMAGE_MEDIA_TYPE;
use crate::options::Options;
use crate::session::{Access, Session};

/// The size up to which the distribution specification asks clients to accept manifests.
const MANIFEST_BYTES_MAX: usize = 4 << 20;

/// An address with only a tag is refused, and the error suggests the tag's digest. This is the timeout for
/// looking that digest up.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);

/// Indexes are accepted too, so that the error can say what the digest names.
const MANIFEST_TYPES: [&str; 4] = [
    OCI_IMAGE_MEDIA_TYPE,
    "application/vnd.docker.distribution.manifest.v2+json",
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
];

/// Downloads components.
#[derive(Clone, Debug)]
pub struct Downloader {
    /// How servers are reached.
    pub options: Options,
    /// The size limit of a component.
    pub component_bytes_max: usize,
    /// Where downloads are kept between restarts.
    pub cache: Option<Cache>,
}

/// A verified component. Its files in the cache are not evicted while it exists.
pub struct Download {
    manifest: Option<Blob>,
    component: Blob,
}

struct Blob {
    digest: Digest,
    bytes: Bytes,
    _in_use: Option<InUse>,
}

impl Download {
    /// The component's bytes.
    pub fn component(&self) -> &Bytes {
        &self.component.bytes
    }

    fn bytes_of(&self, digest: Digest) -> Option<Bytes> {
        let mut blobs = self.manifest.iter().chain([&self.component]);
        blobs.find(|blob| blob.digest == digest).map(|blob| blob.bytes.clone())
    }
}

impl Downloader {
    /// Gets the component at an address. `sha256` is the component's digest, which a URL needs.
    ///
    /// No connection is opened for content that the cache or one of `earlier` has.
    pub async fn get(
        &self,
        address: &Address,
        sha256: Option<[u8; 32]>,
        earlier: &[&Download],
    ) -> Result<Download, Error> {
        let mut pull = Pull { downloader: self, earlier, session: None };
        let download = match address {
            Address::Registry(reference) => pull.artifact(reference).await?,
            Address::Url(url) => pull.file(url, sha256.map(Digest)).await?,
        };
        if pull.session.is_some() {
            let bytes = download.component().len();
            tracing::info!(%address, bytes, "plugin downloaded");
        }
        Ok(download)
    }

    /// Shrinks the cache to its size limit. Call it while all needed `Download` values are alive, because they
    /// protect their files from eviction.
    pub async fn evict(&self) {
        if let Some(cache) = self.cache.clone() {
            drop(blocking(move || cache.evict()).await);
        }
    }
}

/// One download in progress.
struct Pull<'a> {
    downloader: &'a Downloader,
    earlier: &'a [&'a Download],
    /// Opened by the first request.
    session: Option<Session>,
}

/// Where a blob is, and how large it may be.
struct Source {
    url: Url,
    accept: String,
    access: Access,
    bytes_max: usize,
    /// Names the limit in an error.
    limit: &'static str,
}

impl Source {
    fn manifest(reference: &Reference, name: &str, options: &Options) -> Result<Self, Error> {
        let repository = reference.api_repository();
        Ok(Self {
            url: reference.api_url(&format!("{repository}/manifests/{name}"), options)?,
            accept: MANIFEST_TYPES.join(", "),
            access: pull_access(reference),
            bytes_max: MANIFEST_BYTES_MAX,
            limit: "the limit of a manifest",
        })
    }
}

fn pull_access(reference: &Reference) -> Access {
    let path = reference.api_repository();
    Access { scope: Some(format!("repository:{path}:pull")), path }
}

impl Pull<'_> {
    async fn artifact(&mut self, reference: &Reference) -> Result<Download, Error> {
        let Downloader { options, component_bytes_max, .. } = self.downloader;
        let Some(digest) = reference.digest else {
            return Err(refuse_tag(reference, options).await);
        };
        let source = Source::manifest(reference, &digest.to_string(), options)?;
        let manifest = self.blob(digest, source).await?;
        let (layer, size) = component_layer(&manifest.bytes)?;
        let bytes_max = usize::try_from(size).ok().filter(|size| size <= component_bytes_max);
        let bytes_max = bytes_max.ok_or_else(|| {
            Error::permanent(format!(
                "the component has {size} bytes, and `plugin_limits.component_size` allows \
                 {component_bytes_max}"
            ))
        })?;
        let path = format!("{}/blobs/{layer}", reference.api_repository());
        let source = Source {
            url: reference.api_url(&path, options)?,
            accept: "*/*".to_owned(),
            access: pull_access(reference),
            bytes_max,
            limit: "the size in the manifest",
        };
        Ok(Download { component: self.blob(layer, source).await?, manifest: Some(manifest) })
    }

    async fn file(&mut self, url: &Url, digest: Option<Digest>) -> Result<Download, Error> {
        let digest = digest.ok_or_else(|| {
            Error::permanent(
                "a file on a server can change, and keys with it. Add the line \
                 sha256 = \"DIGEST\", with the digest that `oncegate plugin inspect` prints",
            )
        })?;
        let source = Source {
            url: url.clone(),
            accept: "*/*".to_owned(),
            access: Access { path: url.path().trim_start_matches('/').to_owned(), scope: None },
            bytes_max: self.downloader.component_bytes_max,
            limit: "`plugin_limits.component_size`",
        };
        Ok(Download { manifest: None, component: self.blob(digest, source).await? })
    }

    async fn blob(&mut self, digest: Digest, source: Source) -> Result<Blob, Error> {
        let known = self.earlier.iter().find_map(|download| download.bytes_of(digest));
        let cache = self.downloader.cache.clone();
        let bytes_max = source.bytes_max;
        if let Some((bytes, in_use)) = blocking(move || cache?.read(digest, bytes_max)).await? {
            // Prefer the bytes of an earlier download, so that the policies before and after a reload share one
            // copy in memory.
            return Ok(Blob { digest, bytes: known.unwrap_or(bytes), _in_use: Some(in_use) });
        }
        let bytes = match known {
            Some(bytes) => bytes,
            None => self.request(digest, source).await?,
        };
        let cache = self.downloader.cache.clone();
        let content = bytes.clone();
        let in_use = blocking(move || keep(cache.as_ref(), digest, &content)).await?;
        Ok(Blob { digest, bytes, _in_use: in_use })
    }

    async fn request(&mut self, digest: Digest, source: Source) -> Result<Bytes, Error> {
        let Source { url, accept, access, bytes_max, limit } = source;
        let session = match self.session.take() {
            Some(session) => session,
            None => Session::open(&self.downloader.options, access).await?,
        };
        let bytes = self.session.insert(session).get(&url, &accept, bytes_max).await?;
        let bytes = bytes.ok_or_else(|| {
            Error::temporary(format!("the server sent more than {bytes_max} bytes, {limit}"))
        })?;
        let (found, bytes) = blocking(move || (Digest::of(&bytes), bytes)).await?;
        if found != digest {
            return Err(Error::temporary(format!(
                "the server sent other bytes: their digest is {found}, not {digest}"
            )));
        }
        Ok(bytes.into())
    }
}

/// Writes a download to the cache. If that is not possible, it only logs a warning: the download still
/// succeeds.
fn keep(cache: Option<&Cache>, digest: Digest, bytes: &[u8]) -> Option<InUse> {
    let error = match cache.map(|cache| (cache.write(digest, bytes), cache.directory())) {
        Some((Ok(in_use), _)) => return Some(in_use),
        Some((Err(error), directory)) => format!("{}: {error}", directory.display()),
        None => "`plugin_cache.directory` is not set".to_owned(),
    };
    tracing::warn!(error, "plugin cache: a download is not kept, so a restart needs its server");
    None
}

/// The error for a reference without a digest. It shows the line that the operator should write instead.
async fn refuse_tag(reference: &Reference, options: &Options) -> Error {
    let tag = reference.tag.as_deref().unwrap_or("latest");
    let resolving = async {
        let Source { url, accept, access, bytes_max, .. } =
            Source::manifest(reference, tag, options).ok()?;
        let options = Options { timeout: RESOLVE_TIMEOUT, ..options.clone() };
        let mut session = Session::open(&options, access).await.ok()?;
        session.get(&url, &accept, bytes_max).await.ok()?
    };
    let Reference { registry, repository, .. } = reference;
    let advice = match resolving.await {
        Some(manifest) => format!(
            "The tag `{tag}` now names this one. Write: component = \"{}\"",
            reference.pinned(Digest::of(&manifest))
        ),
        None => format!(
            "`oras resolve {registry}/{repository}:{tag}` prints it. Write: \
             component = \"oci://{registry}/{repository}@sha256:DIGEST\""
        ),
    };
    Error::permanent(format!(
        "the address needs a digest, because a tag can move and change keys unnoticed. {advice}"
    ))
}
