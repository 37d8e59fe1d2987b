;; Asks for one array of 32 GiB.
;; code: memory-limit
(module
  (type $numbers (array i64))
  (memory (export "memory") 1)
  (func (export "configure") (param i32 i32) (result i32) (i32.const 4096))
  (func (export "derive") (result i32)
    (array.len (array.new_default $numbers (i32.const -1))))
  (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 8192)))
