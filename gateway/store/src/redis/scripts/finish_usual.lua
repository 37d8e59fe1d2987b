-- The usual case of finish.lua, with only the work that it needs: the owner of a dispatched record of
-- version 1 stores its answer. Any other case goes on to record.lua.
if raw and #raw == 87 then
  local DISPATCHED_1, COMPLETED = '\1d', 'k\0\0\0'
  local kind, claim, reserved, expires, _, rest = struct.unpack('>c2c57I8I8I8I4', raw)
  local my_claim, ending, retention, refuse = struct.unpack('>c57c4I8I8', asked)
  if kind == DISPATCHED_1 and rest == 0 and claim == my_claim and now < expires
    and ending == COMPLETED and refuse == 0 then
    expires = now + retention
    redis.call('DEL', name .. 'l')
    redis.call('SET', name, struct.pack('>c2c57I8I8I8I4', '\1k', claim, reserved, expires, now, 1) .. payload,
      'PXAT', forget_at(expires))
    redis.pcall('PUBLISH', name, '')
    return '1'
  end
end
