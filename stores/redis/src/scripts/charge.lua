-- Charges a call to all limits of a key or to none. Returns its wait and the use of each limit.
-- KEYS[1]: the key. ARGV: the longest wait, then the price, the capacity and the least use of
-- each limit, all in nanoseconds.
--
-- The use of a limit is the time until it is full again. It is stored with the time of the write,
-- because nanoseconds since 1970 do not fit into Lua's 53 bits.
local limits = (#ARGV - 1) / 3
local fields = {'v', 't'}
for at = 1, limits do
    fields[at + 2] = at
end
local stored = redis.call('HMGET', KEYS[1], unpack(fields))
if stored[1] and stored[1] ~= '1' then
    return {}
end
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
local elapsed = (now - (stored[2] or now)) * 1000
-- If the clock went back, the limits fill from the new time on.
local has_changed = elapsed < 0

local wait, used = 0, {}
for at = 1, limits do
    local found = math.max((stored[at + 2] or 0) - math.max(elapsed, 0), 0)
    used[at] = math.max(found, tonumber(ARGV[3 * at + 1]))
    has_changed = has_changed or used[at] > found
    wait = math.max(wait, used[at] + ARGV[3 * at - 1] - ARGV[3 * at])
end
if wait <= tonumber(ARGV[1]) then
    has_changed = true
    for at = 1, limits do
        used[at] = math.max(used[at], wait) + ARGV[3 * at - 1]
    end
end

if has_changed then
    local values = {'v', 1, 't', string.format('%.0f', now)}
    for at = 1, limits do
        values[2 * at + 3], values[2 * at + 4] = at, string.format('%.0f', used[at])
    end
    redis.call('HSET', KEYS[1], unpack(values))
    -- A key whose limits are full is like a new one.
    local millis = math.ceil(math.max(unpack(used)) / 1000000) + 1
    redis.call('PEXPIRE', KEYS[1], string.format('%.0f', millis))
end
return {wait, unpack(used)}
