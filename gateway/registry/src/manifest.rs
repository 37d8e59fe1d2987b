//! The parts of OCI image manifests that are needed to download and publish plugins. Other fields are ignored.
//!
//! Keep the order of the fields: it decides a manifest's digest, by which policies name a plugin.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::digest::Digest;

pub(crate) const OCI_IMAGE_MEDIA_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";

#[derive(Deserialize)]
#[serde(untagged)]
pub(crate) enum Manifest {
    Image(Image),
    Index { manifests: Vec<Descriptor> },
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Image {
    schema_version: u8,
    media_type: Option<String>,
    config: Descriptor,
    pub(crate) layers: Vec<Descriptor>,
}

/// Names a blob or another manifest.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Descriptor {
    pub(crate) media_type: String,
    pub(crate) digest: String,
    /// In bytes. The specification's type is signed.
    pub(crate) size: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) annotations: Option<BTreeMap<String, String>>,
}

impl Image {
    pub(crate) fn new(config: Descriptor, layer: Descriptor) -> Self {
        let media_type = Some(OCI_IMAGE_MEDIA_TYPE.to_owned());
        Self { schema_version: 2, media_type, config, layers: vec![layer] }
    }
}

impl Descriptor {
    pub(crate) fn of(media_type: &str, content: &[u8]) -> Self {
        Self {
            media_type: media_type.to_owned(),
            digest: Digest::of(content).to_string(),
            size: content.len().try_into().expect("a slice has at most `isize::MAX` bytes"),
            annotations: None,
        }
    }
}
