//! The Rust types and traits through which the gateway calls a WebAssembly plugin, and the plugin calls back.
//! Wasmtime generates them from the interface definition in `plugins/wit`.
//!
//! The *world* (the set of imports and exports) is the host's own: the exports that every plugin has, and all imports
//! that any plugin may use. Optional exports are looked up by name in `instance`.

wasmtime::component::bindgen!({
    path: "../../plugins/wit",
    inline: "
        package oncegate:host;

        world guest {
            include oncegate:plugin/plugin@1.0.0;
            import oncegate:plugin/answer@1.0.0;
            import oncegate:plugin/protocol-types@1.0.0;
        }
    ",
    world: "oncegate:host/guest",
    imports: { default: trappable },
    exports: { default: async },
});
