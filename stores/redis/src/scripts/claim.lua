-- Claims a key.
-- KEYS[1]: the key. ARGV: the fingerprint, the owner, the lease in microseconds, the time for
-- which to keep the key in milliseconds, 1 to take over a lapsed claim, and 1 to only read.
local version, fingerprint, owner, attempt, ends =
    unpack(redis.call('HMGET', KEYS[1], 'v', 'f', 'o', 'a', 'l'))
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local lease = string.format('%.0f', now + ARGV[3])

if not version then
    if ARGV[6] == '1' then
        return {'acquired', 1}
    end
    local stored = redis.pcall('HSET', KEYS[1],
        'v', 1, 'f', ARGV[1], 'o', ARGV[2], 'a', 1, 'l', lease)
    if type(stored) == 'table' and stored.err then
        if string.find(stored.err, 'OOM', 1, true) then
            return {'full', 0}
        end
        return stored
    end
    redis.call('PEXPIRE', KEYS[1], ARGV[4])
    return {'acquired', 1}
end
if version ~= '1' then
    return {'unreadable', 0}
end
if fingerprint ~= ARGV[1] then
    return {'mismatch', 0}
end
if not attempt then
    local record, tombstone = unpack(redis.call('HMGET', KEYS[1], 'r', 't'))
    if record then
        return {'record', record}
    end
    return {'tombstone', tombstone}
end
attempt = tonumber(attempt)
if owner ~= ARGV[2] then
    if owner and tonumber(ends) > now then
        return {'in_flight', ends - now}
    end
    if ARGV[5] ~= '1' then
        return {'unknown', attempt}
    end
    attempt = attempt + 1
end
if ARGV[6] == '1' then
    return {'acquired', attempt}
end
-- A server without free memory rejects HSET, unless the script has begun to write.
redis.call('PERSIST', KEYS[1])
redis.call('HSET', KEYS[1], 'o', ARGV[2], 'a', attempt, 'l', lease)
redis.call('PEXPIRE', KEYS[1], ARGV[4])
return {'acquired', attempt}
