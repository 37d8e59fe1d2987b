-- The Redis commands of a first execution and nothing else, for a batch of records: nothing is parsed,
-- compared or computed. ARGV[1] is `reserve` or `finish`, ARGV[2] the record, ARGV[3] the label.
local call, is_reserve, record, label = redis.call, ARGV[1] == 'reserve', ARGV[2], ARGV[3]
call('TIME')
for _, name in ipairs(KEYS) do
  call('GET', name)
  if is_reserve then
    call('GET', name .. 'x')
    call('SET', name .. 'l', label, 'PXAT', '4102444800000')
  else
    call('DEL', name .. 'l')
    call('PUBLISH', name, '')
  end
  call('SET', name, record, 'PXAT', '4102444800000')
end
return 1
