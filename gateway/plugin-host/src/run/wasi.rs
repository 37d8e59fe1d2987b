//! Implements the WASI functions for plugins with `wasi = "frozen"`: constant clocks, fixed random numbers, and
//! output to the log. Their state is in `frozen`.
//!
//! Functions are defined from the component's own imports, for any version 0.2. A full WASI
//! implementation would bring code for files and sockets into the process only to deny them. Here
//! those functions trap.

use wasmtime::StoreContextMut;
use wasmtime::component::types::ComponentItem;
use wasmtime::component::{Component, Linker, LinkerInstance, Resource, ResourceType, Val};

use crate::base::error::Abort;
use crate::run::frozen::{PRINT_BYTES_MAX, RANDOM_BYTES_MAX, provides};
use crate::run::imports::HostState;

/// Defines the WASI imports of this component.
pub(crate) fn link(linker: &mut Linker<HostState>, component: &Component) -> wasmtime::Result<()> {
    let engine = linker.engine().clone();
    for (name, import) in
        component.component_type().imports(&engine).filter(|(name, _)| provides(name))
    {
        if let ComponentItem::ComponentInstance(interface) = import.ty {
            let is_wall_clock = name.starts_with("wasi:clocks/wall-clock@");
            let mut instance = linker.instance(name)?;
            for (name, export) in interface.exports(&engine) {
                define(&mut instance, name, &export.ty, is_wall_clock)?;
            }
        }
    }
    Ok(())
}

/// Stands for every stream, timer and other resource. They have no state, so one type is enough.
struct StubResource;

/// Defines one resource or function of a WASI interface. `is_wall_clock` is needed because both clocks have
/// functions of the same names, with different result types.
fn define(
    interface: &mut LinkerInstance<'_, HostState>,
    name: &str,
    item: &ComponentItem,
    is_wall_clock: bool,
) -> wasmtime::Result<()> {
    match item {
        ComponentItem::Resource(_) => {
            interface.resource(name, ResourceType::host::<StubResource>(), |_, _| Ok(()))
        }
        ComponentItem::ComponentFunc(_) => {
            let function = name.to_owned();
            interface.func_new(name, move |mut store, _, params, results| {
                store.data_mut().count_call()?;
                release_resources(&mut store, params)?;
                let value = call(&mut store, &function, is_wall_clock, params)?;
                if let (Some(result), Some(value)) = (results.first_mut(), value) {
                    *result = value;
                }
                Ok(())
            })
        }
        // Types need no definition, and the rest does not occur in WASI.
        ComponentItem::Type(_)
        | ComponentItem::CoreFunc(_)
        | ComponentItem::Module(_)
        | ComponentItem::Component(_)
        | ComponentItem::ComponentInstance(_) => Ok(()),
    }
}

/// Releases the resources that the guest lent to the host, because wasmtime tracks borrows.
fn release_resources(
    store: &mut StoreContextMut<'_, HostState>,
    params: &[Val],
) -> wasmtime::Result<()> {
    for param in params {
        if let Val::Resource(resource) = param {
            Resource::<StubResource>::try_from_resource_any(*resource, &mut *store)?;
        } else if let Val::List(items) = param
            && matches!(items.first(), Some(Val::Resource(_)))
        {
            release_resources(store, items)?;
        }
    }
    Ok(())
}

/// Runs the WASI function of this name. It has at most one result.
fn call(
    store: &mut StoreContextMut<'_, HostState>,
    function: &str,
    is_wall_clock: bool,
    params: &[Val],
) -> wasmtime::Result<Option<Val>> {
    let ok = |value: Option<Val>| Val::Result(Ok(value.map(Box::new)));
    let frozen = store.data_mut().frozen()?;
    Ok(Some(match function {
        "now" | "resolution" => {
            let nanos = if function == "now" { frozen.frozen_time.nanos() } else { 1 };
            if is_wall_clock { date(nanos) } else { Val::U64(nanos) }
        }
        "get-random-u64" | "get-insecure-random-u64" => frozen.random_number(),
        "insecure-seed" => Val::Tuple(vec![frozen.random_number(), frozen.random_number()]),
        "get-random-bytes" | "get-insecure-random-bytes" => match params {
            [Val::U64(length)] if *length <= RANDOM_BYTES_MAX => {
                let bytes = frozen.random(usize::try_from(*length)?);
                Val::List(bytes.into_iter().map(Val::U8).collect())
            }
            _ => return Err(Abort::UnsupportedWasi.into()),
        },
        "[method]output-stream.check-write" => ok(Some(Val::U64(PRINT_BYTES_MAX))),
        "[method]output-stream.write" | "[method]output-stream.blocking-write-and-flush" => {
            let lines = frozen.print(params.iter().skip(1).flat_map(bytes_of));
            lines.iter().for_each(|line| store.data_mut().log_output(line));
            ok(None)
        }
        "[method]output-stream.flush" | "[method]output-stream.blocking-flush" => ok(None),
        "[method]input-stream.read" | "[method]input-stream.blocking-read" => {
            Val::Result(Err(Some(Box::new(Val::Variant("closed".into(), None)))))
        }
        "subscribe-instant"
        | "subscribe-duration"
        | "[method]input-stream.subscribe"
        | "[method]output-stream.subscribe"
        | "get-stdin"
        | "get-stdout"
        | "get-stderr" => {
            let resource = Resource::<StubResource>::new_own(0);
            Val::Resource(resource.try_into_resource_any(&mut *store)?)
        }
        "[method]pollable.ready" => Val::Bool(true),
        "[method]pollable.block" => return Ok(None),
        // Everything is ready at once, so the result lists every index.
        "poll" => match params {
            [Val::List(pollables)] => {
                Val::List((0..).map(Val::U32).take(pollables.len()).collect())
            }
            _ => return Err(Abort::UnsupportedWasi.into()),
        },
        "get-environment" | "get-arguments" | "get-directories" => Val::List(Vec::new()),
        "initial-cwd" | "get-terminal-stdin" | "get-terminal-stdout" | "get-terminal-stderr" => {
            Val::Option(None)
        }
        _ => {
            tracing::debug!(
                function,
                "a plugin calls a function that frozen WASI does not provide"
            );
            return Err(Abort::UnsupportedWasi.into());
        }
    }))
}

fn date(nanos: u64) -> Val {
    const SECOND: u64 = 1_000_000_000;
    let rest = u32::try_from(nanos % SECOND).unwrap_or(0);
    Val::Record(vec![
        ("seconds".into(), Val::U64(nanos / SECOND)),
        ("nanoseconds".into(), Val::U32(rest)),
    ])
}

fn bytes_of(list: &Val) -> Vec<u8> {
    let Val::List(items) = list else { return Vec::new() };
    let byte = |item: &Val| if let Val::U8(byte) = item { Some(*byte) } else { None };
    items.iter().filter_map(byte).collect()
}
