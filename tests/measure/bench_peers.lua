-- The load of bench_peers.sh: wrk -s bench_peers.lua URL -- METHOD [QUERY]. METHOD is GET, PUT, or POST for batches
-- of 100 puts. The requests name each of 100,000 keys once, in a shuffled order, and are built before the clock starts.
-- The last line of the output is the result in JSON. Its CPU time leaves out the building of the requests.
local KEYS, BATCH, VALUE = 100000, 100, string.rep("x", 100)
local requests, count, sent = {}, 0, 0
local only_thread

local function shuffled_keys()
    local keys = {}
    for i = 1, KEYS do
        local j = math.random(i)
        keys[i] = keys[j]
        keys[j] = string.format("key:%012d", i - 1)
    end
    return keys
end

local function batch(keys, first)
    local ops = {}
    for i = 1, BATCH do
        ops[i] = string.format('{"op":"put","key":"%s","value":"%s"}', keys[first + i - 1], VALUE)
    end
    return wrk.format("POST", "/batch", {["Content-Type"] = "application/json"},
        '{"ops":[' .. table.concat(ops, ",") .. ']}')
end

function setup(thread)
    only_thread = thread
end

function init(args)
    local method, keys = args[1], shuffled_keys()
    local pattern = wrk.format(method, "/kv/@" .. (args[2] or ""), nil, method == "PUT" and VALUE or nil)
    local head, tail = pattern:match("^(.-)@(.*)$")
    for i = 1, KEYS, method == "POST" and BATCH or 1 do
        count = count + 1
        requests[count] = method == "POST" and batch(keys, i) or head .. keys[i] .. tail
    end
    cpu_at_start = os.clock()
end

function request()
    sent = sent % count + 1
    return requests[sent]
end

function done(summary, latency)
    local e = summary.errors
    print(string.format('{"requests":%d,"failed":%d,"seconds":%f,"p50_ms":%f,"p99_ms":%f,"load_cpu_s":%f}',
        summary.requests, e.connect + e.read + e.write + e.status + e.timeout, summary.duration / 1e6,
        latency:percentile(50) / 1000, latency:percentile(99) / 1000, os.clock() - only_thread:get("cpu_at_start")))
end
