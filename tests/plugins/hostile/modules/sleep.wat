;; Waits for an hour, which is over at once.
;; wasi: frozen
;; code: loads
(module
  (import "wasi:clocks/monotonic-clock@0.2.6" "subscribe-duration"
    (func $timer (param i64) (result i32)))
  (import "wasi:io/poll@0.2.6" "[method]pollable.block" (func $wait (param i32)))
  (memory (export "memory") 1)
  ;; `pass`
  (data (i32.const 1032) "\01")
  (func (export "configure") (param i32 i32) (result i32) (i32.const 4096))
  (func (export "derive") (result i32)
    (call $wait (call $timer (i64.const 3600000000000)))
    (i32.const 1024))
  (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 8192)))
