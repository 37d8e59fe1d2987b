-- Answers what the server that runs this script says about itself. Like a batch, it also reads a key
-- that it has not declared. See batch.rs.
redis.call('GET', KEYS[1] .. 'x')
return redis.call('INFO', 'server')
