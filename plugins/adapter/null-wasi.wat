;; Answers the calls that compilers of C, C++, Go and Rust make to WASI preview 1, with constants:
;; no clock, randomness, environment or files, and output goes nowhere. Put into a component as an
;; adapter, it leaves nothing of WASI to import. It has no state: a fresh instance and its
;; neighbour see the same.
;;
;; Errors are those of preview 1: 0 success, 8 bad file descriptor, 70 not seekable.
(module
  (import "env" "memory" (memory 0))

  ;; No arguments, no environment.
  (func $nothing (param $count i32) (param $bytes i32) (result i32)
    (i32.store (local.get $count) (i32.const 0))
    (i32.store (local.get $bytes) (i32.const 0))
    (i32.const 0))
  (export "args_sizes_get" (func $nothing))
  (export "environ_sizes_get" (func $nothing))
  (func $none (param i32 i32) (result i32) (i32.const 0))
  (export "args_get" (func $none))
  (export "environ_get" (func $none))

  ;; It is always one second past the epoch: Go does not start at zero.
  (func (export "clock_res_get") (param i32) (param $answer i32) (result i32)
    (i64.store (local.get $answer) (i64.const 1000000))
    (i32.const 0))
  (func (export "clock_time_get") (param i32 i64) (param $answer i32) (result i32)
    (i64.store (local.get $answer) (i64.const 1000000000))
    (i32.const 0))
  ;; What Go's bindings tell the usual adapter before they allocate.
  (func (export "adapter_monotonic_clock_set_paused") (param i32))

  ;; The seed of hash tables, not of secrets.
  (func (export "random_get") (param $at i32) (param $length i32) (result i32)
    (memory.fill (local.get $at) (i32.const 42) (local.get $length))
    (i32.const 0))

  (func (export "proc_exit") (param i32) unreachable)
  (func (export "sched_yield") (result i32) (i32.const 0))
  ;; Whatever is waited for has just happened: an event of 32 bytes for each subscription of 48,
  ;; with its user data and its type.
  (func (export "poll_oneoff")
    (param $subscription i32) (param $event i32) (param $count i32) (param $answer i32) (result i32)
    (i32.store (local.get $answer) (local.get $count))
    (block $done
      (loop $next
        (br_if $done (i32.eqz (local.get $count)))
        (memory.fill (local.get $event) (i32.const 0) (i32.const 32))
        (i64.store (local.get $event) (i64.load (local.get $subscription)))
        (i32.store8 offset=10 (local.get $event) (i32.load8_u offset=8 (local.get $subscription)))
        (local.set $subscription (i32.add (local.get $subscription) (i32.const 48)))
        (local.set $event (i32.add (local.get $event) (i32.const 32)))
        (local.set $count (i32.sub (local.get $count) (i32.const 1)))
        (br $next)))
    (i32.const 0))

  ;; Standard output and error take everything; standard input is at its end.
  (func (export "fd_write")
    (param i32) (param $buffer i32) (param $count i32) (param $answer i32) (result i32)
    (local $written i32)
    (block $done
      (loop $next
        (br_if $done (i32.eqz (local.get $count)))
        (local.set $written
          (i32.add (local.get $written) (i32.load offset=4 (local.get $buffer))))
        (local.set $buffer (i32.add (local.get $buffer) (i32.const 8)))
        (local.set $count (i32.sub (local.get $count) (i32.const 1)))
        (br $next)))
    (i32.store (local.get $answer) (local.get $written))
    (i32.const 0))
  (func (export "fd_read") (param i32 i32 i32) (param $answer i32) (result i32)
    (i32.store (local.get $answer) (i32.const 0))
    (i32.const 0))
  (func (export "fd_close") (param i32) (result i32) (i32.const 0))
  (func (export "fd_seek") (param i32 i64 i32 i32) (result i32) (i32.const 70))
  ;; Three character devices that may be read and written, and no other file.
  (func (export "fd_fdstat_get") (param $file i32) (param $answer i32) (result i32)
    (if (i32.gt_u (local.get $file) (i32.const 2)) (then (return (i32.const 8))))
    (memory.fill (local.get $answer) (i32.const 0) (i32.const 24))
    (i32.store8 (local.get $answer) (i32.const 2))
    (i64.store offset=8 (local.get $answer) (i64.const 0x42))
    (i32.const 0))
  (func (export "fd_fdstat_set_flags") (param i32 i32) (result i32) (i32.const 0))
  (func (export "fd_prestat_get") (param i32 i32) (result i32) (i32.const 8))
  (func (export "fd_prestat_dir_name") (param i32 i32 i32) (result i32) (i32.const 8))
  (func (export "fd_filestat_get") (param i32 i32) (result i32) (i32.const 8))
  (func (export "path_open")
    (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32) (i32.const 8))
  (func (export "path_filestat_get") (param i32 i32 i32 i32 i32) (result i32) (i32.const 8))

  ;; Libraries link these, also if the plugin never calls them.
  (func (export "fd_advise") (param i32 i64 i64 i32) (result i32) (i32.const 8))
  (func (export "fd_allocate") (param i32 i64 i64) (result i32) (i32.const 8))
  (func (export "fd_datasync") (param i32) (result i32) (i32.const 8))
  (func (export "fd_fdstat_set_rights") (param i32 i64 i64) (result i32) (i32.const 8))
  (func (export "fd_filestat_set_size") (param i32 i64) (result i32) (i32.const 8))
  (func (export "fd_filestat_set_times") (param i32 i64 i64 i32) (result i32) (i32.const 8))
  (func (export "fd_pread") (param i32 i32 i32 i64 i32) (result i32) (i32.const 8))
  (func (export "fd_pwrite") (param i32 i32 i32 i64 i32) (result i32) (i32.const 8))
  (func (export "fd_readdir") (param i32 i32 i32 i64 i32) (result i32) (i32.const 8))
  (func (export "fd_renumber") (param i32 i32) (result i32) (i32.const 8))
  (func (export "fd_sync") (param i32) (result i32) (i32.const 8))
  (func (export "fd_tell") (param i32 i32) (result i32) (i32.const 8))
  (func (export "path_create_directory") (param i32 i32 i32) (result i32) (i32.const 8))
  (func (export "path_filestat_set_times") (param i32 i32 i32 i32 i64 i64 i32) (result i32) (i32.const 8))
  (func (export "path_link") (param i32 i32 i32 i32 i32 i32 i32) (result i32) (i32.const 8))
  (func (export "path_readlink") (param i32 i32 i32 i32 i32 i32) (result i32) (i32.const 8))
  (func (export "path_remove_directory") (param i32 i32 i32) (result i32) (i32.const 8))
  (func (export "path_rename") (param i32 i32 i32 i32 i32 i32) (result i32) (i32.const 8))
  (func (export "path_symlink") (param i32 i32 i32 i32 i32) (result i32) (i32.const 8))
  (func (export "path_unlink_file") (param i32 i32 i32) (result i32) (i32.const 8))
  (func (export "sock_accept") (param i32 i32 i32) (result i32) (i32.const 8))
  (func (export "sock_recv") (param i32 i32 i32 i32 i32 i32) (result i32) (i32.const 8))
  (func (export "sock_send") (param i32 i32 i32 i32 i32) (result i32) (i32.const 8))
  (func (export "sock_shutdown") (param i32 i32) (result i32) (i32.const 8))
)
