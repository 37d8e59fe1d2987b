;; Asks for ever larger tables.
;; code: memory-limit
(module
  (memory (export "memory") 1)
  (table 1 funcref)
  (func (export "configure") (param i32 i32) (result i32) (i32.const 4096))
  (func (export "derive") (result i32)
    (loop $more
      (br_if $more (i32.ne (table.grow (ref.null func) (i32.const 1000)) (i32.const -1))))
    (unreachable))
  (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 8192)))
