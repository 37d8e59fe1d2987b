//! How a plugin is packaged in an OCI registry. It follows the CNCF's Wasm OCI artifact layout: a manifest, a
//! configuration, and one layer with the WebAssembly component.

use bytes::Bytes;
use serde_json::json;

use crate::digest::Digest;
use crate::error::{Error, quoted};
use crate::manifest::{Descriptor, Image, Manifest};

const CONFIG_MEDIA_TYPE: &str = "application/vnd.wasm.config.v0+json";
const LAYER_MEDIA_TYPE: &str = "application/wasm";
const IMAGE_LAYER_MEDIA_TYPE: &str = "application/vnd.oci.image.layer.v1.tar";

/// The annotation with a layer's file name.
const TITLE: &str = "org.opencontainers.image.title";

/// What tools wrote before the CNCF's layout existed.
const EARLIER_LAYER_MEDIA_TYPES: [&str; 2] = [
    "application/vnd.wasm.content.layer.v1+wasm",
    "application/vnd.module.wasm.content.layer.v1+wasm",
];

/// A fixed time, so that the same component always gets the same digest.
const CREATED: &str = "1970-01-01T00:00:00Z";

/// How many layers or manifests an error lists.
const LISTED_MAX: usize = 4;

/// A component to publish.
#[derive(Clone, Debug)]
pub struct Artifact {
    /// The name of the file that `oras pull` writes.
    pub file_name: String,
    /// The component.
    pub component: Bytes,
    /// The names of its imports.
    pub imports: Vec<String>,
    /// The names of its exports.
    pub exports: Vec<String>,
}

impl Artifact {
    /// The configuration and the manifest.
    pub(crate) fn documents(&self) -> Result<(Bytes, Bytes), Error> {
        let config = json!({
            "created": CREATED,
            "architecture": "wasm",
            // The layout's word for a component, whether or not it imports WASI.
            "os": "wasip2",
            "layerDigests": [Digest::of(&self.component).to_string()],
            "component": { "exports": self.exports, "imports": self.imports },
        });
        let config = Bytes::from(config.to_string());
        let annotations = Some([(TITLE.to_owned(), self.file_name.clone())].into());
        let layer = Descriptor { annotations, ..Descriptor::of(LAYER_MEDIA_TYPE, &self.component) };
        let manifest = Image::new(Descriptor::of(CONFIG_MEDIA_TYPE, &config), layer);
        let manifest = serde_json::to_vec(&manifest)
            .map_err(|error| Error::permanent(format!("no manifest can be written: {error}")))?;
        Ok((config, manifest.into()))
    }
}

/// The digest and the size of the component in a manifest. Other layers are ignored.
pub(crate) fn component_layer(manifest: &[u8]) -> Result<(Digest, u64), Error> {
    let layers = match serde_json::from_slice(manifest) {
        Ok(Manifest::Image(image)) => image.layers,
        Ok(Manifest::Index { manifests }) => {
            return Err(Error::permanent(format!(
                "the digest names an index of images, not a plugin. Write the digest of the \
                 plugin's own manifest; the index lists {}",
                listed(manifests.iter().map(|entry| &entry.digest))
            )));
        }
        Err(_) => {
            return Err(Error::permanent(
                "the digest names no OCI manifest. Write the digest that `oncegate plugin push` \
                 prints, not that of the .wasm file",
            ));
        }
    };
    let components: Vec<&Descriptor> = layers.iter().filter(|layer| is_component(layer)).collect();
    match components[..] {
        [layer] => {
            Digest::parse(&layer.digest).zip(u64::try_from(layer.size).ok()).ok_or_else(|| {
                Error::permanent("the manifest gives no SHA-256 digest and size for the component")
            })
        }
        [] => Err(Error::permanent(format!(
            "the digest names a container image or another artifact, not a plugin: it has no layer \
             of type {LAYER_MEDIA_TYPE}; its layers are {}. Publish the component with \
             `oncegate plugin push`",
            listed(layers.iter().map(|layer| &layer.media_type))
        ))),
        [_, _, ..] => Err(Error::permanent(format!(
            "the artifact has {} WebAssembly layers, and a plugin has one",
            components.len()
        ))),
    }
}

fn is_component(layer: &Descriptor) -> bool {
    let title = layer.annotations.as_ref().and_then(|annotations| annotations.get(TITLE));
    // Without a media type, `oras push` labels any file as a tar archive.
    let is_from_oras = layer.media_type == IMAGE_LAYER_MEDIA_TYPE
        && title.is_some_and(|title| title.ends_with(".wasm"));
    layer.media_type == LAYER_MEDIA_TYPE
        || EARLIER_LAYER_MEDIA_TYPES.contains(&layer.media_type.as_str())
        || is_from_oras
}

fn listed<'a>(texts: impl Iterator<Item = &'a String>) -> String {
    let texts: Vec<String> = texts.take(LISTED_MAX).map(|text| quoted(text)).collect();
    format!("[{}]", texts.join(", "))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;
    use crate::manifest::OCI_IMAGE_MEDIA_TYPE;

    fn layer(media_type: &str, title: &str) -> Value {
        let digest = Digest::of(title.as_bytes()).to_string();
        json!({ "mediaType": media_type, "digest": digest, "size": 7, "annotations": { TITLE: title } })
    }

    fn manifest(layers: &[Value]) -> Vec<u8> {
        let config = layer("application/vnd.oci.image.config.v1+json", "");
        json!({ "schemaVersion": 2, "config": config, "layers": layers }).to_string().into()
    }

    #[test]
    fn the_component_is_found_as_each_tool_labels_it() {
        let readme = layer(IMAGE_LAYER_MEDIA_TYPE, "README.md");
        for media_type in [LAYER_MEDIA_TYPE, EARLIER_LAYER_MEDIA_TYPES[0], IMAGE_LAYER_MEDIA_TYPE] {
            let found = component_layer(&manifest(&[readme.clone(), layer(media_type, "a.wasm")]));
            assert_eq!(found.ok(), Some((Digest::of(b"a.wasm"), 7)), "{media_type}");
        }
    }

    #[test]
    fn an_index_an_image_and_other_content_are_refused_for_good() {
        let index = json!({ "schemaVersion": 2, "manifests": [layer(OCI_IMAGE_MEDIA_TYPE, "")] });
        let two = [layer(LAYER_MEDIA_TYPE, "a"), layer(LAYER_MEDIA_TYPE, "b")];
        for (content, rule) in [
            (index.to_string().into_bytes(), "an index of images"),
            (manifest(&[layer("application/vnd.oci.image.layer.v1.tar+gzip", "")]), "container"),
            (manifest(&two), "has 2 WebAssembly layers"),
            (b"\0asm".to_vec(), "not that of the .wasm file"),
        ] {
            let error = component_layer(&content).expect_err(rule);
            assert!(error.to_string().contains(rule) && !error.is_temporary(), "{error}");
        }
    }

    proptest! {
        #[test]
        fn fuzz_the_error_for_a_manifest_is_one_short_printable_line(
            media_type in "(?s).{0,300}|application/wasm",
            digest in "(?s).{0,80}",
            size in any::<i64>(),
            count in 0..9usize,
        ) {
            let layer = json!({ "mediaType": media_type, "digest": digest, "size": size });
            let error = component_layer(&manifest(&vec![layer; count])).expect_err("no plugin");
            let text = error.to_string();
            prop_assert!(text.len() < 6000 && !text.contains(char::is_control), "{}", text);
        }
    }
}
