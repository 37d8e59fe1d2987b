;; Throws an exception that nothing catches.
;; code: trapped
(module
  (tag $failure)
  (memory (export "memory") 1)
  (func (export "configure") (param i32 i32) (result i32) (i32.const 4096))
  (func (export "derive") (result i32)
    (throw $failure))
  (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 8192)))
