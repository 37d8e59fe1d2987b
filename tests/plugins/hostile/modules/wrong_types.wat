;; Has the right exports, with other types.
;; code: wrong-interface
(component
  (core module $m
    (func (export "f") (result i32) (i32.const 7)))
  (core instance $i (instantiate $m))
  (func $f (result u32) (canon lift (core func $i "f")))
  (export "configure" (func $f))
  (export "derive" (func $f)))
