;; Keeps ever more objects on the garbage-collected heap.
;; code: memory-limit
(module
  (type $bytes (array i8))
  (type $node (struct (field (ref null $node)) (field (ref $bytes))))
  (memory (export "memory") 1)
  (func (export "configure") (param i32 i32) (result i32) (i32.const 4096))
  (func (export "derive") (result i32)
    (local $all (ref null $node))
    (loop $more
      (local.set $all (struct.new $node (local.get $all) (array.new_default $bytes (i32.const 65536))))
      (br $more))
    (unreachable))
  (func (export "cabi_realloc") (param i32 i32 i32 i32) (result i32) (i32.const 8192)))
