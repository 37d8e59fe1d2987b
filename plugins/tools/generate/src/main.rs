//! `make plugins`: rewrites the generated files below `plugins/`, and lists those that changed.
//!
//! With `--compile-only`, it only fills `target/guests`. `make test` does that first, because the
//! compiler can need longer than the time limit of a test.

use std::env;

use anyhow::{Result, bail};

/// The guests that tests use besides the built-in ones.
const TEST_GUESTS: [&str; 4] =
    ["oncegate-hostile", "oncegate-hostile-protocol", "oncegate-payment-state", "oncegate-soap"];

fn main() -> Result<()> {
    match &env::args_os().skip(1).collect::<Vec<_>>()[..] {
        [] => write(),
        [option] if option == "--compile-only" => compile(),
        _ => bail!("usage: plugins [--compile-only]"),
    }
}

fn compile() -> Result<()> {
    oncegate_plugins_generate::all()?;
    let target = oncegate_guest_build::target_dir(&env::current_exe()?);
    for package in TEST_GUESTS {
        oncegate_guest_build::component(package, &target)?;
    }
    Ok(())
}

fn write() -> Result<()> {
    let mut written = 0;
    for file in oncegate_plugins_generate::all()? {
        if !file.is_written() {
            file.write()?;
            println!("{}", file.path.display());
            written += 1;
        }
    }
    println!("generated files written: {written}");
    Ok(())
}
