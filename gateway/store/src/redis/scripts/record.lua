-- Takes apart `raw`, the bytes of the one record that a call is about.
--
-- The bytes are those of record.rs. Whatever this version cannot take apart is `unreadable`, and
-- no script treats that as "no record". The head is judged as `record::decode` judges it; an
-- answer only by its presence and version, because walking through it would cost every call.
-- Plain locals, no tables and few functions, because each call pays for what is made here.
local HEAD, HEAD_LEN = '>BBc33c16I8I8I8I8HBB', 87
local CLAIMED, DISPATCHED, COMPLETED, TOMBSTONE, UNKNOWN, EXPIRED = 99, 100, 107, 116, 117, 120
local LEASE_OVER, RESOLVED = 1, 5
-- The highest codes known.
local TOMBSTONE_REASON_MAX, UNKNOWN_REASON_MAX, ANSWER_VERSION_MAX = 5, 8, 2

-- `live` is the record as the protocol sees it: an expired one counts as none, though its fields
-- are still here.
local live, unreadable, refuse_for = false, false, 0
local version, state, print, owner, fence, reserved, expires, moment, status, reason

-- The record, and where that is over or missing the marker.
for n = 1, 2 do
  if n == 2 then
    raw = redis.call('GET', name .. 'x')
  end
  if raw then
    local last, has_answer = fence, nil
    local at, readable = HEAD_LEN, false
    if #raw >= at then
      version, state, print, owner, fence, reserved, expires, moment, status, reason, has_answer =
        struct.unpack(HEAD, raw)
      readable = version == 1
      if version == 2 and #raw >= at + 8 then
        refuse_for = struct.unpack('>I8', raw, at + 1)
        at = at + 8
        readable = true
      end
    end
    if readable then
      live = now < expires
      local bare = has_answer == 0 and #raw == at
      local answer_version = string.byte(raw, at + 1) or 0
      local answered = has_answer == 1 and answer_version >= 1
        and answer_version <= ANSWER_VERSION_MAX
      if state == DISPATCHED or state == CLAIMED then
        readable = bare and status == 0 and reason == 0
      elseif state == COMPLETED then
        readable = answered and status == 0 and reason == 0
      elseif state == TOMBSTONE then
        readable = bare and reason >= 1 and reason <= TOMBSTONE_REASON_MAX
      elseif state == UNKNOWN then
        readable = (bare or answered) and status == 0 and reason >= 1
          and reason <= UNKNOWN_REASON_MAX
      else
        readable = state == EXPIRED and version == 2 and bare and status == 0 and reason == 0
      end
    end
    unreadable = not readable
    if last then
      -- A marker that is over may be older than the record.
      fence = math.max(last, fence)
    end
  end
  if live or unreadable then
    break
  end
end
