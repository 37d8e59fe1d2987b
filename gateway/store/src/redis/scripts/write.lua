-- Writes a record with its marker and its label. Redis judges before a script starts whether it may write (memory,
-- replicas, role), so that all happen or none; the marker goes first, since without its
-- record it is not looked at before the record's end, and is what the record would have left.
--
-- `label` is a new label without its owner, or empty for none. Without it, the stored label gets
-- the record's expiry, and loses what the new state does not keep.
local function write(state, print, owner, fence, reserved, expires, moment, status, reason, answer,
                     refuse, label)
  local HEAD_2 = HEAD .. 'I8'
  local may_have_label = live or not label
  if state == COMPLETED then
    label = ''
  elseif not label then
    local stored = redis.pcall('GET', name .. 'l')
    may_have_label = stored
    label = ''
    if type(stored) == 'string' and #stored > 20 and string.sub(stored, 1, 16) == owner then
      local last = state == TOMBSTONE and 20 + struct.unpack('>I4', stored, 17) or #stored
      label = string.sub(stored, 17, math.min(last, #stored))
    end
  end
  if #label > 4 then
    redis.call('SET', name .. 'l', owner .. label, 'PXAT', forget_at(expires))
  elseif may_have_label then
    redis.call('DEL', name .. 'l')
  end
  if refuse > 0 and state ~= CLAIMED then
    local forgotten = expires + refuse
    redis.call('SET', name .. 'x',
      struct.pack(HEAD_2, 2, EXPIRED, print, owner, fence, reserved, forgotten, expires, 0, 0, 0, 0),
      'PXAT', forget_at(forgotten))
  elseif refuse_for > 0 then
    redis.call('DEL', name .. 'x')
  end
  -- Older gateways read version 1, whose format leaves `refuse` out.
  redis.call('SET', name,
    struct.pack(refuse == 0 and HEAD or HEAD_2, refuse == 0 and 1 or 2, state, print, owner, fence,
      reserved, expires, moment, status, reason, answer == '' and 0 or 1, refuse) .. answer,
    'PXAT', forget_at(expires))
end
