-- The Redis commands of a first execution and nothing else, for a batch of records: nothing is parsed,
-- compared, computed or returned. ARGV has each key's record, ready to be stored. A reservation's batch then
-- has each key's label.
local call, names, values = redis.call, KEYS, ARGV
local count, labels = #names, {}
call('TIME')
for n = 1, count do
  local name, label = names[n], values[count + n]
  call('GET', name)
  if label then
    call('GET', name .. 'x')
    call('SET', name .. 'l', label, 'PXAT', '4102444800000')
  else
    labels[n] = name .. 'l'
    call('PUBLISH', name, '')
  end
  call('SET', name, values[n], 'PXAT', '4102444800000')
end
return labels[1] and call('DEL', unpack(labels))
