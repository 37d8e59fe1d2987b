-- Replaces a metadata value if it is the expected one. Answers 1 replaced, 0 it is another one. Part of the loop
-- in calls.lua.
--
-- asked    whether a value is expected, whether there is a new one, its lifetime in milliseconds, and the length
--          of the expected value
-- payload  the expected value, and then the new one
local is_expected, has_new, lifetime, length = struct.unpack('>BBI8I8', all_asked, at)
said = '0'
if raw == (is_expected == 1 and string.sub(payload, 1, length)) then
  if has_new == 1 then
    call('SET', name, string.sub(payload, length + 1), 'PX', lifetime)
  else
    call('DEL', name)
  end
  said = '1'
end
