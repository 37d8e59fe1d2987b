-- The usual cases of reserve.lua, with only the work that they need: a replay, and a new key on a
-- route that does not refuse expired keys. Redis does a tenth less for them. Any other case goes on to
-- record.lua.
if raw then
  -- Version 1, completed, the same fingerprint. The client checks the rest when it decodes the record.
  if #raw > 87 and string.sub(raw, 1, 35) == '\1k' .. string.sub(asked, 1, 33)
    and now < struct.unpack('>I8', raw, 68) then
    return struct.pack('>c1I8', '4', now), raw
  end
else
  local print_and_owner, phase, _, lease, retention, refuse = struct.unpack('>c49BBI8I8I8', asked)
  if refuse == 0 and not redis.call('GET', name .. 'x') then
    local expires = now + lease + retention
    local forgotten = forget_at(expires)
    if #payload > 4 then
      redis.call('SET', name .. 'l', string.sub(asked, 34, 49) .. payload, 'PXAT', forgotten)
    end
    redis.call('SET', name,
      struct.pack('>BBc49I8I8I8I8I4', 1, phase, print_and_owner, now, now, expires, now + lease, 0),
      'PXAT', forgotten)
    return struct.pack('>c1I8I8', '1', now, now)
  end
end
