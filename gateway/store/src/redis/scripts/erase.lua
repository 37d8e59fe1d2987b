-- Removes a record's answer and its label's secret; `payload` is the label for a completed record.
-- Answers 1 removed, 0 there was nothing to remove.
local my_fence, my_status = struct.unpack('>I8H', asked)
local TOLD_NOT_TO = 4

if unreadable or not live or fence ~= my_fence or state == EXPIRED then
  return '0'
end
if (state == CLAIMED or state == DISPATCHED) and now < moment then
  return '0'
end
if state == COMPLETED then
  write(TOMBSTONE, print, owner, fence, reserved, expires, moment, my_status, TOLD_NOT_TO, '',
    refuse_for, payload)
  return '1'
end
local stored = redis.pcall('GET', name .. 'l')
local digests, has_secret = '', false
if type(stored) == 'string' and #stored > 20 and string.sub(stored, 1, 16) == owner then
  local last = 20 + struct.unpack('>I4', stored, 17)
  digests, has_secret = string.sub(stored, 17, math.min(last, #stored)), #stored > last
end
local has_answer = string.byte(raw, HEAD_LEN) == 1
if not has_answer and not has_secret then
  return '0'
end
write(state, print, owner, fence, reserved, expires, moment, status, reason, '', refuse_for, digests)
return '1'
