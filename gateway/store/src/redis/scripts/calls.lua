-- Runs one call, or a batch of them in order. Each has a key and three arguments:
--
-- KEYS  the record's name. With `x` appended it names its marker, which remains when the record has
--       expired, and with `l` its label (see label.rs). A single call declares these two as well.
-- ARGV  `asked`: what is asked, packed; `payload`: an answer's bytes or a label without its owner, for
--       scripts that store one; the number of the call
--
-- A reply starts with that number. It is one string, or two if it includes a record, because each
-- element costs the client about as much as all its bytes. Codes are text, because Lua formats
-- numbers slowly.
local replies = {}
local function run()
  local names, arguments, room = KEYS, ARGV, 262144
  for n = 1, #arguments / 3 do
    local said, stored = answer(names[n], arguments[3 * n - 2], arguments[3 * n - 1])
    said = arguments[3 * n] .. said
    if stored then
      replies[n], room = {said, stored}, room - #stored
      if room < 0 then
        return
      end
    else
      replies[n] = said
    end
  end
end

if #ARGV < 6 then
  run()
  return replies[1]
end
-- A batch ends before a call that fails, and after 256 KiB of records. The client sends the remaining
-- calls alone.
pcall(run)
return replies
