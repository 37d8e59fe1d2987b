;; Would send a request of its own. Frozen WASI does not have that either.
;; wasi: frozen
;; code: forbidden-import
(component (import "wasi:http/outgoing-handler@0.2.6" (instance)))
