;; Makes the key from the time of day: a retry would run again.
;; wasi: frozen
;; code: non-deterministic
(module
  (import "wasi:clocks/monotonic-clock@0.2.6" "now" (func $now (result i64)))
  (memory (export "memory") 1)
  ;; `track`, a client's key: one byte at 2048.
  (data (i32.const 1044) "\00\08\00\00\01\00\00\00")
  (func (export "configure") (param i32 i32) (result i32) (i32.const 4096))
  (func (export "derive") (result i32)
    (i32.store8 (i32.const 2048)
      (i32.add (i32.const 97) (i32.wrap_i64 (i64.rem_u (call $now) (i64.const 26)))))
    (i32.const 1024))
  (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 8192)))
