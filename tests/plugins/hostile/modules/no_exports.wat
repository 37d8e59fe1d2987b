;; Exports nothing.
;; code: wrong-interface
(component)
