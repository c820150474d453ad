-- Charges a call to all limits of a key or to none. Returns its wait and the use of each limit.
-- KEYS[1]: the key. ARGV: the longest wait, then the id, the unit, the price, the capacity, the
-- least use and the unreported use of each limit. Times are in nanoseconds.
--
-- The use of a limit is the time until it is full again. It is stored with the time of the write,
-- because nanoseconds since 1970 do not fit into Lua's 53 bits.
local limits, fields = {}, {'v', 'e'}
for at = 2, #ARGV, 6 do
    table.insert(fields, ARGV[at])
    table.insert(limits, {
        id = ARGV[at], unit = tonumber(ARGV[at + 1]), price = tonumber(ARGV[at + 2]),
        capacity = tonumber(ARGV[at + 3]), least = tonumber(ARGV[at + 4]),
        unreported = tonumber(ARGV[at + 5]),
    })
end
local stored = redis.call('HMGET', KEYS[1], unpack(fields))
if stored[1] and stored[1] ~= '1' then
    return {}
end
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]

local wait = 0
for at, limit in ipairs(limits) do
    local found = 0
    if stored[at + 2] then
        local written, used, unit, capacity = string.match(stored[at + 2], '^(%d+) (%d+) (%d+) ?(%d*)$')
        unit, capacity = tonumber(unit), tonumber(capacity)
        found = math.max(used - math.max(now - written, 0) * 1000, 0)
        -- The limit fills from now on: after the clock went back, or at a higher rate.
        limit.has_changed = now < tonumber(written) or unit > limit.unit
        local left = capacity and (capacity - found) / unit
        if left and unit >= limit.unit and capacity / unit > limit.capacity / limit.unit then
            -- A limit that is not slower keeps the units that were left, up to its smaller burst.
            found = math.floor(math.max(limit.capacity - left * limit.unit, 0))
        elseif unit ~= limit.unit then
            local units = found / unit
            -- Units above a lowered burst come back at the old rate, so the wait stays bounded.
            local above = math.max(units - limit.capacity / limit.unit, 0)
            found = math.floor((units - above) * limit.unit + above * math.min(unit, limit.unit))
        end
    end
    limit.used = math.max(found, limit.least) + limit.unreported
    limit.has_changed = limit.has_changed or limit.used > found
    wait = math.max(wait, limit.used + limit.price - limit.capacity)
end

local reply, values = {wait}, {}
-- Other processes may have limits that take longer to fill.
local ends = tonumber(stored[2] or now)
for at, limit in ipairs(limits) do
    if wait <= tonumber(ARGV[1]) then
        limit.used, limit.has_changed = math.max(limit.used, wait) + limit.price, true
    end
    if limit.has_changed then
        table.insert(values, limit.id)
        table.insert(values, string.format('%.0f %.0f %.0f %.0f', now, limit.used, limit.unit, limit.capacity))
        ends = math.max(ends, now + limit.used / 1000)
    end
    reply[at + 1] = limit.used
end
if #values > 0 then
    redis.call('HSET', KEYS[1], 'v', 1, 'e', string.format('%.0f', ends), unpack(values))
    -- A key whose limits are full is like a new one.
    redis.call('PEXPIRE', KEYS[1], string.format('%.0f', math.ceil((ends - now) / 1000) + 1))
end
return reply
