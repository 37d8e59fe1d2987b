;; Reads the clock although the policy grants no WASI.
;; code: forbidden-import
(component (import "wasi:clocks/wall-clock@0.2.6" (instance)))
