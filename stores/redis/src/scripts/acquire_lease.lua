-- Grants a lease for a new term.
-- KEYS[1]: the lease. ARGV: the start of the node, its attempt, the node, the length of the lease
-- in microseconds, and the floor of the token.
--
-- Tokens are compared and returned as text, because Lua's numbers have 53 bits.
local version, token, owner, attempt, node, ends =
    unpack(redis.call('HMGET', KEYS[1], 'v', 't', 'o', 'a', 'n', 'l'))
if version and version ~= '1' then
    return {'unreadable'}
end
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local is_held = version and tonumber(ends) > now
local lease = string.format('%.0f', now + ARGV[4])

if owner ~= ARGV[1] then
    if is_held then
        return {'taken', token, tonumber(node), ends - now}
    end
elseif is_held and attempt == ARGV[2] then
    redis.call('HSET', KEYS[1], 'l', lease)
    return {'acquired', token}
elseif tonumber(attempt) >= tonumber(ARGV[2]) then
    -- This request was delayed. The node has given it up.
    return {'late'}
end

token = token or '0'
-- With the clock as a floor, a server that has lost its data repeats no token.
for _, floor in ipairs({ARGV[5], string.format('%.0f', now)}) do
    if #floor > #token or (#floor == #token and floor > token) then
        token = floor
    end
end
if token == '9223372036854775807' then
    return {'exhausted'}
end
-- A server without free memory rejects HSET, unless the script has begun to write.
redis.call('PERSIST', KEYS[1])
redis.call('HSET', KEYS[1],
    'v', 1, 't', token, 'o', ARGV[1], 'a', ARGV[2], 'n', ARGV[3], 'l', lease)
redis.call('HINCRBY', KEYS[1], 't', 1)
return {'acquired', redis.call('HGET', KEYS[1], 't')}
