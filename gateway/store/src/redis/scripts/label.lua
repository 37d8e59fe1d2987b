-- Answers the label of the owner in `asked`, without that owner, or nothing. A release without
-- labels may have settled the record and left its label, so the record says which parts count.
if unreadable or not live or owner ~= asked or state == COMPLETED or state == EXPIRED then
  return ''
end
local stored = redis.pcall('GET', name .. 'l')
if type(stored) ~= 'string' or #stored <= 20 or string.sub(stored, 1, 16) ~= owner then
  return ''
end
local last = state == TOMBSTONE and 20 + struct.unpack('>I4', stored, 17) or #stored
return string.sub(stored, 17, math.min(last, #stored))
