-- Reads records for a listing. Answers the time in eight bytes, then for each key its length in four (-1: there is
-- no record) and its bytes. It ends after 256 KiB, and the client asks again for the remaining keys.
--
-- KEYS     the names of the records; one alone in a cluster
-- ARGV[3]  the number of the call
local told, room = {ARGV[3], struct.pack('>I8', now)}, 262144
for n = 1, #KEYS do
  local raw = redis.pcall('GET', KEYS[n])
  if type(raw) == 'string' then
    told[2 * n + 1], told[2 * n + 2] = struct.pack('>i4', #raw), raw
    room = room - #raw
    if room < 0 then
      break
    end
  elseif raw and not string.find(raw.err, 'WRONGTYPE') then
    return raw
  else
    -- The key is gone, or another program has a key of the wrong type in our namespace.
    told[2 * n + 1], told[2 * n + 2] = '\255\255\255\255', ''
  end
end
return table.concat(told)
