//! Generated from the WIT package. Each export has a world of its own, because a component must
//! have every export of a world that it names.

#![allow(missing_docs, unsafe_code, unreachable_pub, clippy::too_many_arguments)]

pub use self::oncegate::plugin::protocol_types as types;

wit_bindgen::generate!({
    path: "../wit",
    inline: "
        package oncegate:sdk-protocol;

        world shared {
            import oncegate:plugin/protocol-types@1.0.0;
        }
    ",
    world: "oncegate:sdk-protocol/shared",
    with: {
        "oncegate:plugin/types@1.0.0": crate::bindings::oncegate::plugin::types,
        "oncegate:plugin/protocol-types@1.0.0": generate,
    },
    generate_unused_types: true,
    additional_derives: [PartialEq, Eq],
});

pub mod interpret {
    wit_bindgen::generate!({
        path: "../wit",
        inline: "
            package oncegate:sdk-interpret;

            world interpret {
                use oncegate:plugin/protocol-types@1.0.0.{interpretation};
                export interpret: func() -> result<option<interpretation>, string>;
            }
        ",
        world: "oncegate:sdk-interpret/interpret",
        with: {
            "oncegate:plugin/types@1.0.0": crate::bindings::oncegate::plugin::types,
            "oncegate:plugin/protocol-types@1.0.0": crate::protocol::bindings::types,
        },
        pub_export_macro: true,
        export_macro_name: "export_interpret",
        default_bindings_module: "oncegate_plugin_sdk::protocol::bindings::interpret",
    });
}

pub mod refuse {
    wit_bindgen::generate!({
        path: "../wit",
        inline: "
            package oncegate:sdk-refuse;

            world refuse {
                use oncegate:plugin/protocol-types@1.0.0.{gateway-refusal, response};
                export refuse: func(why: gateway-refusal) -> result<option<response>, string>;
            }
        ",
        world: "oncegate:sdk-refuse/refuse",
        with: {
            "oncegate:plugin/types@1.0.0": crate::bindings::oncegate::plugin::types,
            "oncegate:plugin/protocol-types@1.0.0": crate::protocol::bindings::types,
        },
        pub_export_macro: true,
        export_macro_name: "export_refuse",
        default_bindings_module: "oncegate_plugin_sdk::protocol::bindings::refuse",
    });
}

pub mod remember {
    wit_bindgen::generate!({
        path: "../wit",
        inline: "
            package oncegate:sdk-remember;

            world remember {
                export remember: func() -> result<list<u8>, string>;
            }
        ",
        world: "oncegate:sdk-remember/remember",
        pub_export_macro: true,
        export_macro_name: "export_remember",
        default_bindings_module: "oncegate_plugin_sdk::protocol::bindings::remember",
    });
}

pub mod adapt {
    wit_bindgen::generate!({
        path: "../wit",
        inline: "
            package oncegate:sdk-adapt;

            world adapt {
                use oncegate:plugin/protocol-types@1.0.0.{replay, edit};
                export adapt: func(about: replay) -> result<list<edit>, string>;
            }
        ",
        world: "oncegate:sdk-adapt/adapt",
        with: {
            "oncegate:plugin/types@1.0.0": crate::bindings::oncegate::plugin::types,
            "oncegate:plugin/protocol-types@1.0.0": crate::protocol::bindings::types,
        },
        pub_export_macro: true,
        export_macro_name: "export_adapt",
        default_bindings_module: "oncegate_plugin_sdk::protocol::bindings::adapt",
    });
}
