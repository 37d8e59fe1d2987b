//! Generates bindings for languages whose own tools cannot. `oncegate plugin new` writes them.

use std::fs;

use anyhow::{Context, Result};
use wit_bindgen_core::wit_parser::Resolve;
use wit_bindgen_core::{Files, WorldGenerator};

use crate::Generated;

/// The worlds of the templates, and the suffixes of their folders.
const WORLDS: [(&str, &str); 2] = [("plugin", ""), ("answers", "-answers")];

pub(crate) fn all() -> Result<Vec<Generated>> {
    let mut all = Vec::new();
    for (world, end) in WORLDS {
        let go = wit_bindgen_go::Opts {
            pkg_name: Some("order-key/gateway".to_owned()),
            export_pkg_name: Some("order-key".to_owned()),
            ..Default::default()
        };
        all.extend(bindings(world, &format!("c{end}"), wit_bindgen_c::Opts::default().build())?);
        all.extend(bindings(world, &format!("go{end}"), go.build())?);
    }
    Ok(all)
}

fn bindings(
    world: &str,
    folder: &str,
    mut generator: Box<dyn WorldGenerator>,
) -> Result<Vec<Generated>> {
    let interface = Generated::new("wit/plugin.wit", "").path;
    let interface = fs::read_to_string(interface).context("the interface cannot be read")?;
    let mut resolve = Resolve::default();
    let package = resolve.push_str("plugin.wit", &interface)?;
    let world = resolve.select_world(&[package], Some(world))?;
    let mut files = Files::default();
    generator.generate(&mut resolve, world, &mut files)?;
    let file = |(name, content): (&str, &[u8])| {
        Generated::new(format!("bindings/{folder}/{name}"), content)
    };
    Ok(files.iter().map(file).collect())
}
