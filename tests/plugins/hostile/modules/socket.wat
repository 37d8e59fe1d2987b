;; Opens a socket.
;; wasi: frozen
;; code: trapped
(module
  (import "wasi:sockets/instance-network@0.2.6" "instance-network" (func $network (result i32)))
  (memory (export "memory") 1)
  (func (export "configure") (param i32 i32) (result i32) (i32.const 4096))
  (func (export "derive") (result i32) (drop (call $network)) (i32.const 4096))
  (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 8192)))
