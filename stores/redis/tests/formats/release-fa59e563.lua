-- A shared rate limit as fa59e563 stores it: two limits of one unit an hour, with bursts of 5 and 9, of which 4 and 2
-- units are used. This file never changes.
local time = redis.call('TIME')
local now = string.format('%.0f', time[1] * 1000000 + time[2])
redis.call('HSET', 'mainstay:rate:k', 'v', 1, 'e', string.format('%.0f', now + 14400000000),
    '5', now .. ' 14400000000000 3600000000000 18000000000000',
    '9', now .. ' 7200000000000 3600000000000 32400000000000')
