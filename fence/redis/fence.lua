#!lua name=fence_0
-- The guard of a Redis server. Each function runs alone, from its check to its write.
--
--   FCALL fence_exec 2 {invoices/B-1042}:fence {invoices/B-1042}:doc 42 worker-7 SET paid
--   FCALL fence_enter 1 {invoices/B-1042}:fence 42 worker-7
--
--   FCALL fence_exec_all 4 {a}:fence {a}:doc {b}:fence {b}:doc 42 worker-7 2 SET paid 43 worker-7 2 INCRBY 5
--
-- The hash tag is the resource, so that a key belongs to one resource, and both
-- keys to one slot of a cluster. In it, {, } and % are written %7B, %7D and %25.

-- The mark of names that have none. It is part of the code, and of the library's
-- name, because a function reaches no key of another slot.
local least = '0'

-- The commands that write to one key, which is their first argument, and to
-- nothing else. A server may be too old for some.
local commands = {}
for c in ([[
  SET SETNX SETEX PSETEX GETSET GETDEL GETEX SETRANGE APPEND SETBIT BITFIELD
  INCR DECR INCRBY DECRBY INCRBYFLOAT
  HSET HSETNX HMSET HDEL HINCRBY HINCRBYFLOAT
  HSETEX HGETEX HGETDEL HEXPIRE HPEXPIRE HEXPIREAT HPEXPIREAT HPERSIST
  LPUSH LPUSHX RPUSH RPUSHX LPOP RPOP LINSERT LREM LSET LTRIM
  SADD SREM SPOP
  ZADD ZREM ZINCRBY ZPOPMIN ZPOPMAX ZREMRANGEBYSCORE ZREMRANGEBYRANK ZREMRANGEBYLEX
  XADD XDEL XTRIM XACK XCLAIM XAUTOCLAIM PFADD GEOADD VADD VREM VSETATTR
  DEL UNLINK EXPIRE PEXPIRE EXPIREAT PEXPIREAT PERSIST]]):gmatch('%u+') do commands[c] = true end

local function bad(field, text) return redis.error_reply('FENCEBAD field=' .. field .. ' ' .. text) end

-- UTF-8 (RFC 3629) without the control characters U+0080 to U+009F.
local sequences = {
  '\240[\144-\191][\128-\191][\128-\191]', '[\241-\243][\128-\191][\128-\191][\128-\191]', '\244[\128-\143][\128-\191][\128-\191]',
  '\224[\160-\191][\128-\191]', '[\225-\236\238\239][\128-\191][\128-\191]', '\237[\128-\159][\128-\191]',
  '\194[\160-\191]', '[\195-\223][\128-\191]',
}

-- is_text says whether s has 1 to max bytes of UTF-8 and no control character.
local function is_text(s, max)
  if #s < 1 or #s > max or s:find('%c') then return false end
  for _, q in ipairs(sequences) do s = s:gsub(q, '.') end
  return not s:find('[\128-\255]')
end

local escape = { ['{'] = '%7B', ['}'] = '%7D', ['%'] = '%25' }
local unescape = { ['7B'] = '{', ['7D'] = '}', ['25'] = '%' }

-- resource_of is the resource of a mark's key, or nil and an error.
local function resource_of(key)
  local tag = key:match('^{([^{}]+)}:fence$')
  if not tag then return nil, bad('mark', 'the first key must be {resource}:fence') end
  local name = tag:gsub('%%(%w%w)', unescape)
  if name:gsub('[{}%%]', escape) ~= tag then
    return nil, bad('mark', 'in a key, {, } and % of the resource must be written %7B, %7D and %25')
  end
  local segments = '/' .. name .. '/'
  if not is_text(name, 512) or segments:find('//', 1, true) or segments:find('/./', 1, true) or segments:find('/../', 1, true) then
    return nil, bad('resource', 'is no name of a lease')
  end
  return name
end

-- Tokens are compared as strings of digits: no length of a number is too much.
local function is_token(s) return #s <= 15 and s:find('^[1-9]%d*$') ~= nil end
local function below(a, b) return #a < #b or #a == #b and a < b end

-- stored_of is the token and the holder that a mark was stored with, '0' for none.
local function stored_of(key)
  local m = redis.pcall('HMGET', key, 'token', 'holder')
  if m.err then return nil, nil, m.err:find('^WRONGTYPE') and bad('mark', 'is damaged: its key is not a hash') or m end
  local token, holder = m[1] or '0', m[2] or ''
  if token ~= '0' and not is_token(token) then
    return nil, nil, bad('mark', 'is damaged: its token is no number')
  end
  return token, holder
end

-- mark_of is the token and the holder of a mark, or of the least mark.
local function mark_of(key)
  local token, holder, err = stored_of(key)
  if token and below(token, least) then return least, '' end
  return token, holder, err
end

-- admit compares a token with the mark, and unless it only looks, raises the mark for
-- a larger one. It is nil, or an error.
local function admit(key, resource, token, holder, looks)
  if token == '' then return redis.error_reply('FENCENOTOKEN fence no token resource=' .. resource) end
  if not is_token(token) then return bad('token', 'must be an integer from 1 to 999999999999999') end
  if holder ~= '' and not is_text(holder, 256) then
    return bad('holder', 'must be at most 256 bytes of UTF-8 without control characters')
  end
  local high_water, by, err = mark_of(key)
  if err then return err end
  if below(token, high_water) then
    return redis.error_reply('FENCESTALE fence stale token=' .. token .. ' high_water=' .. high_water .. ' resource=' .. resource)
  end
  if token == high_water and holder ~= '' and by ~= '' and holder ~= by then
    return redis.error_reply('FENCECONFLICT fence conflict token=' .. token .. ' resource=' .. resource)
  end
  if looks then return end
  if token ~= high_water or by == '' and holder ~= '' then redis.call('HSET', key, 'token', token, 'holder', holder) end
  redis.call('PERSIST', key)
end

-- Lua keeps an integer reply in a double, which rounds it from 2^53 on. Such replies are returned as decimal strings.
local function is_rounded(reply) return type(reply) == 'number' and math.abs(reply) >= 2 ^ 53 end

-- decimal formats a 64-bit integer, given its rounded value and its low 32 bits. 2^32 is 4294 * 10^6 + 967296.
local function decimal(rounded, low)
  local sign = rounded < 0 and -1 or 1
  local high = sign * math.floor((rounded - low) / 2 ^ 32 + 0.5)
  local rest = high * 967296 + sign * low
  return ('%s%.0f%06d'):format(sign < 0 and '-' or '', high * 4294 + math.floor(rest / 1e6), rest % 1e6)
end

local bitfield_arguments = { GET = 2, SET = 3, INCRBY = 3, OVERFLOW = 1 }

-- bitfield runs BITFIELD. It adds a read of the low 32 bits to each operation on a field that can be rounded: after
-- INCRBY, which returns the new value, and before the others.
local function bitfield(key, command)
  local words, results, count, i = {}, {}, 0, 2
  local function add(...)
    for _, word in ipairs({ ... }) do words[#words + 1] = word end
    if (...):upper() ~= 'OVERFLOW' then count = count + 1 end
    return count
  end
  while i <= #command do
    local op = command[i]:upper()
    local last = math.min(i + (bitfield_arguments[op] or 0), #command)
    local width = tonumber((command[i + 1] or ''):match('^%a(%d+)$') or 0)
    local scaled, offset = (command[i + 2] or ''):match('^(#?)(%d+)$')
    local low_at = width > 53 and offset and ('%.0f'):format(offset * (scaled == '#' and width or 1) + width - 32)
    local low = low_at and op ~= 'INCRBY' and add('GET', 'u32', low_at)
    local value = add(unpack(command, i, last))
    if op ~= 'OVERFLOW' then results[#results + 1] = { value, low or low_at and add('GET', 'u32', low_at) } end
    i = last + 1
  end
  local reply = redis.pcall('BITFIELD', key, unpack(words))
  if reply.err then return reply end
  for n, at in ipairs(results) do
    results[n] = is_rounded(reply[at[1]]) and decimal(reply[at[1]], reply[at[2]]) or reply[at[1]]
  end
  return results
end

-- run runs a command and returns its exact reply. Apart from BITFIELD, only counters can have one that is rounded.
local function run(name, key, command)
  if name == 'BITFIELD' then return bitfield(key, command) end
  local reply = redis.pcall(name, key, unpack(command, 2))
  if not is_rounded(reply) then return reply end
  local exact = name == 'HINCRBY' and redis.pcall('HGET', key, command[2]) or redis.pcall('GET', key)
  if type(exact) == 'string' then return exact end
  return redis.error_reply('ERR the command was applied, but its reply is at least 2^53 and needs GET or HGET permission')
end

-- write_of is what one command is to do, or nil and an error.
local function write_of(mark, key, token, holder, command)
  local resource, err = resource_of(mark)
  if err then return nil, err end
  local own = mark:sub(1, -#'fence' - 1)
  if key:sub(1, #own) ~= own or #key == #own or key == mark then
    return nil, bad('key', 'must begin with the resource in braces and a colon, as the mark does, and not be the mark')
  end
  if #command == 0 then return nil, bad('command', 'must follow the token and the holder') end
  local name = command[1]:upper()
  if not commands[name] then
    return nil, bad('command', 'must be one that writes to a single key, its first argument: SET, HSET, DEL and the like')
  end
  if #command > 1 and (name == 'DEL' or name == 'UNLINK') then
    return nil, bad('command', 'must not name further keys, whose tokens nobody has compared: delete each by itself')
  end
  if #command > 5000 then return nil, bad('command', 'must not have more than 5000 arguments') end
  return { mark = mark, resource = resource, token = token, holder = holder, run = function()
    return run(name, key, command)
  end }
end

redis.register_function('fence_exec', function(keys, args)
  if #keys ~= 2 then return bad('keys', 'must be two: the mark, then the key to write') end
  local w, err = write_of(keys[1], keys[2], args[1], args[2], { unpack(args, 3, math.min(#args, 5003)) })
  err = err or admit(w.mark, w.resource, w.token, w.holder)
  return err or w.run()
end)

-- Several writes, each with its mark and its key, and then its token, its holder, how
-- many words its command has, and those. All tokens are compared before any mark is
-- raised, and all marks raised before anything is written. A resource has one token, or
-- the larger of two would raise its mark, and the other be refused after that.
redis.register_function('fence_exec_all', function(keys, args)
  if #keys == 0 or #keys % 2 ~= 0 then return bad('keys', 'must be pairs: a mark, then the key to write') end
  local writes, shown, at = {}, {}, 1
  for i = 1, #keys, 2 do
    local words = (args[at + 2] or ''):match('^[1-9]%d?%d?%d?$')
    local last = at + 2 + (words or 0)
    if not words or last > #args then return bad('command', 'must follow the token, the holder and the number of its words') end
    local w, err = write_of(keys[i], keys[i + 1], args[at], args[at + 1], { unpack(args, at + 3, math.min(last, at + 5003)) })
    if err then return err end
    local first = shown[w.mark] or w
    if w.token ~= first.token or w.holder ~= first.holder then
      return bad('token', 'must be the same, and its holder too, in all writes to one resource')
    end
    shown[w.mark], writes[#writes + 1], at = w, w, last + 1
  end
  if at <= #args then return bad('command', 'must not be followed by more than there are keys for') end
  for _, looks in ipairs({ true, false }) do
    for _, w in ipairs(writes) do
      local err = admit(w.mark, w.resource, w.token, w.holder, looks)
      if err then return err end
    end
  end
  for i, w in ipairs(writes) do writes[i] = w.run() end
  return writes
end)

redis.register_function('fence_enter', function(keys, args)
  if #keys ~= 1 then return bad('keys', 'must be one: the mark') end
  local resource, err = resource_of(keys[1])
  if err then return err end
  if #args ~= 2 then return bad('token', 'must be given, and a holder or an empty string after it') end
  return admit(keys[1], resource, args[1], args[2]) or redis.status_reply('OK')
end)

-- fence_raise raises a mark to a token that nobody holds yet. It is 1 if it did.
redis.register_function('fence_raise', function(keys, args)
  if #keys ~= 1 then return bad('keys', 'must be one: the mark') end
  local _, err = resource_of(keys[1])
  if err then return err end
  if #args ~= 1 or not is_token(args[1]) then return bad('to', 'must be an integer from 1 to 999999999999999') end
  local token, _, damaged = stored_of(keys[1])
  if damaged then return damaged end
  if not below(token, args[1]) or token == '0' and not below(least, args[1]) then return 0 end
  redis.call('HSET', keys[1], 'token', args[1], 'holder', '')
  redis.call('PERSIST', keys[1])
  return 1
end)

redis.register_function{function_name = 'fence_mark', flags = {'no-writes'}, callback = function(keys)
  if #keys ~= 1 then return bad('keys', 'must be one: the mark') end
  local _, err = resource_of(keys[1])
  if err then return err end
  local token, holder, damaged = mark_of(keys[1])
  return damaged or {token, holder}
end}
