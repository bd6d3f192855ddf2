/* Requests whose responses the manual gives exactly; inspection_internal.h has the notation. */
#include "lib/check/nodes/inspection/inspection_internal.h"

#define CODE(name)     "'code':'" name "'"
#define BAD            400, CODE("bad_request")
#define LONG           "~4097~k~"
#define OTHER_ID       "0123456789abcdef0123456789abcdef"
#define ETCD_ERROR(is) "'message':'etcdserver: " is
#define ERRORS_OF(op)  .counter = "raftkv_request_errors_total{op='" op "'}"
#define CALLS_OF(method, code)                                                                     \
    .counter = "raftkv_etcd_calls_total{method='" method "',code='" code "'}"
#define SIXTY_FOUR "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
#define RANGE_OP   "{'request_range':{'key':'<x/a>','range_end':'<x/b>'}}"

/* clang-format off */

/* ---- RaftKV's API ---- */

static const struct exchange native_requests[] = {
    {"GET /kv/x/none", 404, .parts = CODE("not_found")},
    {"GET /kv/~4096~x~", 404, .parts = CODE("not_found")},
    {"GET /kv/" LONG, 413, "'limit':4096", ERRORS_OF("get")},
    {"GET /kv/x/none?unknown=1", BAD, ERRORS_OF("get")},
    {"GET /kv/x/none?max_stale_ms=5&consistency=linearizable", .status = BAD},
    {"GET /kv/x/none?at=4503599627370496&timeout=50ms", 504, "does not exist yet", .waits = true},
    {"GET /kv/x/none?min_index=4503599627370496&timeout=50ms", 504, CODE("timeout"), .waits = true},
    {"GET /kv/x/none", 412, CODE("wrong_cluster"), .header = "RaftKV-Cluster: " OTHER_ID},
    {"PUT /kv/x/none v", 412, "'not_applied'|'version':0", .header = "If-Match: '1'", ERRORS_OF("put")},
    {"PUT /kv/x/none?lease=1 v", 404, .parts = CODE("lease_unknown") "|'not_applied'"},
    {"PUT /kv/x/none?unknown=1 v", 400, "'not_applied'", ERRORS_OF("put")},
    {"PUT /kv/x/none v", 415, .header = "Content-Encoding: gzip"},
    {"PUT /kv/x/none v", 403, .header = "Origin: http://elsewhere.example"},
    {"POST /txn?consistency=stale {'then':[{'op':'delete','key':'x/none'}]}", .status = BAD},
    {"POST /txn?min_index=1 {'then':[{'op':'delete','key':'x/none'}]}", .status = BAD},
    {"POST /batch {'ops':[{'op':'put','key':'" LONG "','value':''}]}", 413, .parts = "'not_applied'"},
    {"GET /kv?prefix=" LONG, .status = BAD},
    {"GET /kv?start=" LONG, .status = BAD},
    {"GET /kv?end=" LONG, .status = BAD},
    {"GET /kv?prefix=~4096~x~&limit=10000&max_bytes=1048576", 200, .parts = "'items':[]|'next':null"},
    {"GET /kv?max_bytes=1048577", .status = BAD},
    {"GET /kv?count&limit=1", .status = BAD},
    {"GET /kv?count&max_bytes=1", .status = BAD},
    {"GET /kv?count&digest", .status = BAD},
    {"GET /kv?count&delimiter=/", .status = BAD},
    {"GET /kv?delimiter=ab", .status = BAD},
    {"GET /kv?delimiter=%00", .status = BAD},
    {"GET /kv?delimiter=%80", .status = BAD},
    {"GET /kv?prefix=y&delimiter=%7F", 200, .parts = "'items':[]"},
    {"GET /kv?delimiter=/&reverse", .status = BAD},
    {"GET /kv?delimiter=/&digest", .status = BAD},
    {"GET /kv?index=", .status = BAD},
    {"GET /kv?index=none", 404, .parts = CODE("not_found")},
    {"GET /kv?index=none&start=a", .status = BAD},
    {"GET /kv?index=none&count&limit=1", .status = BAD},
    {"GET /indexes/none", 404, .parts = CODE("not_found")},
    {"DELETE /indexes/none", 404, .parts = CODE("not_found")},
    {"GET /leases/1", 404, .parts = CODE("lease_unknown")},
    {"GET /leases?limit=10001", .status = BAD},
    {"DELETE /leases/1", 404, .parts = CODE("lease_unknown")},
    {"GET /watch?key=a&from=9007199254740992", .status = BAD},
    {"GET /watch?key=" LONG, .status = BAD},
    {"GET /watch?end=" LONG, .status = BAD},
    {"GET /watch?key=a&prefix=a", .status = BAD},
    {"GET /watch?key=", .status = BAD},
    {"GET /watch?start=b&end=a", .status = BAD},
    {"GET /watch?prefix=a&start=b", .status = BAD},
    {"GET /watch?key=a&wait=11m", .status = BAD},
    {"GET /livez", .status = 200},
    {"GET /members/$N/node", 200, .parts = "'name':'$N'"},
    {"GET /members/none/node", 404, .parts = CODE("not_found")},
    {"DELETE /members/none", 404, .parts = CODE("not_found") "|'not_applied'"},
    {"POST /members/0000000000000001/promote {}", 404, .parts = CODE("not_found")},
    {"POST /members/none/replace {'name':'other','url':'$U'}", 404, .parts = CODE("not_found")},
    {"POST /members/$N/replace {'name':'$N','url':'$U'}", .status = BAD},
    {"POST /members {'name':'other','url':'$U','auto_promote':false}", 409, .parts = "is called $N|'retryable':false"},
    {"POST /members {'name':'other','url':'none'}", .status = BAD},
    {"POST /leader {'to':'none'}", 404, .parts = CODE("not_found")},
    {"POST /leader/prefer {'zone':'none'}", 409, .parts = CODE("conflict") "|'retryable':false"},
    {"POST /upgrade?format=6 {}", 200, .parts = "'format':"},
    {"GET /backup?index=1&offset=0", 404, .parts = CODE("not_found")},
    {"GET /archives", 200, .parts = "'archives':[]"},
    {"DELETE /archives/0000000000000001", 404, .parts = CODE("not_found")},
    {"DELETE /archives/none", .status = BAD},
    {"GET /mirror/lost", 409, .parts = CODE("conflict")},
    {"GET /mirror/lost?cursor=", .status = BAD},
    {"GET /mirror/lost?cursor=a", 409, .parts = CODE("conflict")},
    {"GET /mirror/lost?limit=10001", .status = BAD},
    {"POST /mirror/promote {}", 409, .parts = "'not_applied'|'retryable':false"},
    {"POST /mirror/offer {'cluster':'$C','urls':['$U']}", .status = BAD},
    {"POST /mirror/follow {'cluster':'" OTHER_ID "','urls':['$U']}", 409, .parts = CODE("conflict")},
    {"GET /users/none", 404, .parts = CODE("not_found")},
    {"GET /users/%01", .status = BAD},
    {"GET /roles/none", 404, .parts = CODE("not_found")},
    {"GET /tokens?user=none", 404, .parts = CODE("not_found")},
    {"DELETE /tokens/1", 404, .parts = CODE("not_found")},
    {"DELETE /roles/admin", 409, .parts = CODE("conflict")},
    {"POST /users {'name':'none','password':''}", .status = BAD},
    {"POST /users {'name':'none','password':'~256~p~'}", .status = BAD},
    {},
};

static const struct exchange cursors[] = {
    {"POST /batch {'ops':[{'op':'put','key':'x/$S/a','value':'1'},{'op':'put','key':'x/$S/b','value':'22'},"
     "{'op':'put','key':'x/$S/~4000~c~','value':'3'},{'op':'put','key':'x/$S/d','value':'4'}]}", 200, .parts = "'puts':4"},
    {"GET /kv?prefix=x/$S/&start=x/$S/a&end=y&max_bytes=1&consistency=linearizable", 200, "'x/$S/a'|!'x/$S/b'", .keeps = "next"},
    {"GET /kv?cursor=$K&prefix=x/", .status = BAD},
    {"GET /kv?cursor=$K&start=x/", .status = BAD},
    {"GET /kv?cursor=$K&end=z", .status = BAD},
    {"GET /kv?cursor=$K&reverse", .status = BAD},
    {"GET /kv?cursor=$K&keys_only", .status = BAD},
    {"GET /kv?cursor=$K&at=1", .status = BAD},
    {"GET /kv?cursor=$K&count", .status = BAD},
    {"GET /kv?cursor=$K&prefix=x/$S/&end=y&reverse=false&limit=2&consistency=linearizable", 200,
     "'x/$S/b'|'x/$S/~4000~c~'|!'x/$S/d'", .keeps = "next"},
    {"GET /kv?cursor=$K&consistency=linearizable", 200, .parts = "'x/$S/d'|'next':null|!ccc"},
    {},
};

/* No timer may be needed to wake a watch or a waiter. */
static const struct exchange wake_ups[] = {
    {"PUT /kv/x/$S/lock?ttl=60s first", 200, .header = "If-None-Match: *"},
    {"PUT /kv/x/$S/lock?ttl=60s&wait=5s second", 0, .header = "If-None-Match: *"},
    {"DELETE /kv/x/$S/lock", 200, .parts = "'deleted':true"},
    {nullptr, 200, .parts = "'version'"},
    {"PUT /kv/x/$S/lock?ttl=60s&wait=100ms third", 412, .header = "If-None-Match: *", .waits = true},
    {"GET /kv/x/$S/lock?consistency=linearizable", 200, .parts = "'second'"},
    {},
};

static const struct exchange watches[] = {
    {"GET /watch?key=x/$S/~4000~w~", 0, .header = "Accept: application/x-ndjson"},
    {"PUT /kv/x/$S/~4001~w~ other", .status = 200},
    {"PUT /kv/x/$S/~4000~w~ one", .status = 200},
    {nullptr, 200, .parts = "'one'|!'other'"},
    {"DELETE /kv/x/$S/~4000~w~", .status = 200},
    {nullptr, 200, .parts = "'one'|'delete'"},
    {"POST /v3/watch {'create_request':{'key':'<x/$S/x>','range_end':'AA=='}}", .status = 0},
    {"PUT /kv/x/$S/x two", .status = 200},
    {nullptr, 200, .parts = "'created':true|'<two>'"},
    {},
};

/* Writes with ranges wait for turns, and followers send the others in bundles. */
static const struct exchange crowds[] = {
    {"PUT /kv/x/$S/a v", 200, .waits = true, .crowded = true},
    {"POST /batch {'ops':[{'op':'put','key':'x/$S/b','value':''},{'op':'put','key':'x/$S/c','value':''},"
     "{'op':'put','key':'x/$S/d','value':''},{'op':'put','key':'x/$S/e','value':''}]}", .status = 200},
    {"POST /v3/kv/txn {'success':[{'request_range':{'key':'<x/$S/>','range_end':'<x/$S0>'}}]}", 200,
     "'version':'21'|'count':'5'", .waits = true, .crowded = true},
    {"POST /v3/kv/deleterange {'key':'<x/$S/>','range_end':'<x/$S0>'}", 200, .waits = true, .crowded = true},
    {"GET /kv?prefix=x/$S/&consistency=linearizable", 200, "'items':[]", .waits = true, .crowded = true},
    {},
};

static const struct exchange without_tls[] = {
    {"GET /status", BAD, .connects = WITHOUT_TLS, .counter = "raftkv_tls_refused_total"},
    {"PUT /kv/x/none v", BAD "|'not_applied'", .connects = WITHOUT_TLS},
    {"POST /v3/kv/range {'key':'<x>'}", 400, "TLS", .connects = WITHOUT_TLS},
    {},
};

static const struct exchange without_certificate[] = {
    {"GET /status", 401, "no certificate", .connects = WITHOUT_CERTIFICATE, .counter = "raftkv_tls_refused_total"},
    {"POST /v3/kv/range {'key':'<x>'}", 401, "no certificate", .connects = WITHOUT_CERTIFICATE},
    {},
};

static const struct exchange native_users[] = {
    {"POST /users {'name':'u$S','password':'~255~p~'}", 201, .waits = true},
    {"POST /users {'name':'u$S'}", 409, .parts = CODE("conflict") "|'not_applied'"},
    {"POST /roles {'name':'r$S'}", .status = 201},
    {"POST /roles/r$S/grant {'access':'read','prefix':'x/'}", .status = 200},
    {"POST /roles/r$S/revoke {'access':'read','prefix':'y/'}", 404, .parts = CODE("not_found")},
    {"PUT /users/u$S/roles/none", 404, .parts = CODE("not_found")},
    {"PUT /users/u$S/roles/r$S", .status = 200},
    {"GET /users/u$S", 200, .parts = "'r$S'"},
    {"POST /tokens {'user':'u$S','ttl':'1h'}", 201, "'rkv_", .keeps = "id"},
    {"GET /tokens?user=u$S", 200, .parts = "'$K'"},
    {"DELETE /tokens/$K", .status = 200},
    {"DELETE /roles/r$S", .status = 200},
    {"GET /users/u$S", 200, .parts = "!'r$S'"},
    {"DELETE /users/u$S", .status = 200},
    {},
};

/* ---- etcd's API ---- */

static const struct exchange etcd_requests[] = {
    {"GET etcd:/version", 200, .parts = "'etcdserver':'3."},
    {"GET etcd:/livez", 200, .parts = "ok"},
    {"GET etcd:/readyz", 200, .parts = "ok|![+]"},
    {"GET etcd:/health", 200, .parts = "'health':'true'"},
    {"POST etcd:/health {}", .status = 405},
    {"GET /v3/kv/range", .status = 501},
    {"POST /v3/none {}", 404, .parts = "'code':5"},
    {"POST /v3/maintenance/downgrade {}", 501, .parts = "Downgrade is not supported"},
    {"POST /v3/kv/range {'key':'<x/none>'}", 415, .header = "Content-Type: text/plain"},
    {"POST /v3/kv/range {'key':'<x/none>'}", 200, .header = "Content-Type: application/x-www-form-urlencoded"},
    {"POST /v3/kv/range {'key':'<x/none>'}", 200, .header = "Content-Type: Application/JSON; charset=utf-8"},
    {"POST /v3/kv/range {'key':'<x/none>'}", 403, .header = "Origin: http://elsewhere.example"},
    {"POST /v3/kv/range {'key':'<x/none>'}", 400, .header = "Grpc-Timeout: soon"},
    {"POST /v3/kv/range {'key':'<x/none>'}", 200, "!'count'", CALLS_OF("KV/Range", "OK")},
    {"POST /v3/kv/range", 400, ETCD_ERROR("key is not provided"), CALLS_OF("KV/Range", "InvalidArgument")},
    {"POST /v3/kv/range {'key':", 400, "invalid JSON", CALLS_OF("KV/Range", "InvalidArgument")},
    {"POST /v3/kv/range {'key':'<x>'} {}", 400, .parts = "after the object"},
    {"POST /v3/kv/range {'key':'<x>','key':'<x>'}", 400, .parts = "field key|twice"},
    {"POST /v3/kv/range {'key':'*'}", 400, .parts = "field key|base64"},
    {"POST /v3/kv/range {'key':'<x>','limit':'1x'}", 400, .parts = "field limit"},
    {"POST /v3/kv/range {'key':'<x>','limit':9223372036854775808}", 400, .parts = "field limit"},
    {"POST /v3/kv/range {'key':'<x>','limit':-9223372036854775808,'revision':'-1','more':[{}],'sort_order':null} ", .status = 200},
    {"POST /v3/kv/range {'key':'<x>','sort_order':'UP'}", 400, .parts = "unknown name"},
    {"POST /v3/kv/range {'key':'<x>','sortOrder':3}", 400, .parts = ETCD_ERROR("invalid sort option")},
    {"POST /v3/kv/range {'key':'<x>','sort_target':5}", 400, .parts = ETCD_ERROR("invalid sort option")},
    {"POST /v3/kv/range {'key':'<x" LONG ">'}", 200, .parts = "!'count'"},
    {"POST /v3/kv/put {'value':'<v>'}", 400, .parts = ETCD_ERROR("key is not provided")},
    {"POST /v3/kv/put {'key':'<" LONG ">'}", 400, .parts = "at most 4096"},
    {"POST /v3/kv/put {'key':'<x>','value':'<v>','ignore_value':true}", 400, .parts = ETCD_ERROR("value is provided")},
    {"POST /v3/kv/put {'key':'<x>','lease':1,'ignoreLease':true}", 400, .parts = ETCD_ERROR("lease is provided")},
    {"POST /v3/kv/deleterange {}", 400, .parts = ETCD_ERROR("key is not provided")},
    {"POST /v3/kv/deleterange {'key':'<x" LONG ">'}", 200, .parts = "!'deleted'"},
    {"POST /v3/kv/txn {'compare':[{}]}", 400, .parts = ETCD_ERROR("key is not provided")},
    {"POST /v3/kv/txn {'compare':[{'key':'<x>','target':5}]}", 400, .parts = "unknown target"},
    {"POST /v3/kv/txn {'compare':[{'key':'<x>','result':4}]}", 400, .parts = "unknown target"},
    {"POST /v3/kv/txn {'compare':[{'key':'<x>','version':1,'lease':1}]}", 400, .parts = "cannot be combined"},
    {"POST /v3/kv/txn {'compare':[null]}", 400, .parts = "must not be null"},
    {"POST /v3/kv/txn {'compare':[~127~{'key':'<x>'},~{'key':'<x>'}]}", 200, .parts = "'succeeded':true"},
    {"POST /v3/kv/txn {'compare':[~128~{'key':'<x>'},~{'key':'<x>'}]}", 400, .parts = ETCD_ERROR("too many operations")},
    {"POST /v3/kv/txn {'failure':[~128~{},~{}]}", 400, .parts = ETCD_ERROR("too many operations")},
    {"POST /v3/kv/txn {'success':[{}]}", 400, .parts = ETCD_ERROR("key not found")},
    {"POST /v3/kv/txn {'failure':[{'request_put':{}}]}", 400, .parts = ETCD_ERROR("key is not provided")},
    {"POST /v3/kv/txn {'success':[~15~" RANGE_OP ",~" RANGE_OP ",{'request_range':{'key':'<x/b>','range_end':'<x/c>'}}]}",
     200, .parts = "'succeeded':true"},
    {"POST /v3/kv/txn {'success':[~16~" RANGE_OP ",~" RANGE_OP "]}", 400, .parts = "at most 16 ranges"},
    {"POST /v3/kv/txn ~33~{'success':[{'request_txn':~{}~33~}]}~", 400, .parts = "at most 32 levels"},
    {"POST /v3/kv/txn ~32~{'success':[{'request_txn':~{}~32~}]}~", .status = 200},
    {"POST /v3/kv/txn ~50~{'success':[{'request_txn':~{}~50~}]}~", 400, .parts = "deeper than 100"},
    {"POST /v3/kv/compaction {}", 400, .parts = ETCD_ERROR("mvcc: required revision has been compacted")},
    {"POST /v3/lease/grant {'TTL':9000000001}", 400, .parts = ETCD_ERROR("too large lease TTL")},
    {"POST /v3/lease/revoke {}", 404, .parts = ETCD_ERROR("requested lease not found")},
    {"POST /v3/lease/timetolive {}", 200, .parts = "'TTL':'-1'"},
    {"POST /v3/lease/keepalive ~40~{}~{'ID':0}", 200, .parts = "'result'|!'TTL'"},
    {"POST /v3/lease/keepalive ~1025~{}~", 400, .parts = "more than 1024"},
    {"POST /v3/lease/keepalive {}{", 400, .parts = "invalid JSON"},
    {"POST /v3/lock/lock {'name':'<~4080~x~>','lease':1}", 400, .parts = "at most 4079"},
    {"POST /v3/lock/lock {'name':'<~4079~x~>','lease':1}", 404, .parts = ETCD_ERROR("requested lease not found")},
    {"POST /v3/lock/unlock {}", 400, .parts = ETCD_ERROR("key is not provided")},
    {"POST /v3/lock/unlock {'key':'<" LONG ">'}", 400, .parts = "at most 4096"},
    {"POST /v3/election/leader {'name':'<" LONG ">'}", 400, .parts = "at most 4079"},
    {"POST /v3/election/observe {'name':'<" LONG ">'}", 400, .parts = "'grpc_code':3|at most 4079"},
    {"POST /v3/election/proclaim {}", 500, .parts = "leader"},
    {"POST /v3/election/resign {}", 500, .parts = "leader"},
    {"POST /v3/maintenance/transfer-leadership {'targetID':1}", 400, .parts = ETCD_ERROR("")},
    {"POST /v3/auth/user/get {'name':'none'}", 400, .parts = ETCD_ERROR("user name not found")},
    {"POST /v3/auth/user/get {}", 400, .parts = ETCD_ERROR("user name not found")},
    {"POST /v3/auth/role/get {}", 400, .parts = ETCD_ERROR("role name not found")},
    {"POST /v3/auth/role/get {'role':'monitor'}", 200, .parts = "!'perm'"},
    {"POST /v3/auth/user/add {}", 400, .parts = ETCD_ERROR("user name is empty")},
    {"POST /v3/auth/user/delete {}", 400, .parts = ETCD_ERROR("user name not found")},
    {"POST /v3/auth/user/grant {'user':'none'}", 400, .parts = ETCD_ERROR("role name not found")},
    {"POST /v3/auth/user/revoke {'name':'none'}", 400, .parts = ETCD_ERROR("role is not granted")},
    {"POST /v3/auth/role/add {}", 400, .parts = ETCD_ERROR("role name is empty")},
    {"POST /v3/auth/role/grant {'name':'none'}", 400, .parts = ETCD_ERROR("permission not given")},
    {"POST /v3/auth/role/revoke {'role':'none'}", 400, .parts = ETCD_ERROR("permission is not granted")},
    {},
};

static const struct exchange etcd_encodings[] = {
    {"POST /v3/kv/put {'key':'<x/$S>','value':'-_-_\\r\\n-_'}", .status = 200},
    {"POST /v3/kv/range {'key':'<x/$S>'}", 200, .parts = "'version':'1','value':'+/+/+w=='"},
    {"POST /v3/kv/put {'key':'<x/$S>','value':'YWJ=','prevKv':true}", 200, .parts = "'prev_kv'|'+/+/+w=='"},
    {"POST /v3/kv/put {'key':'<x/$S/~4000~e~>','value':'<long>'}", .status = 200},
    {"POST /v3/kv/range {'key':'<x/$S>','rangeEnd':'<x/$S/" LONG ">','sortOrder':2,'sortTarget':4}", 200,
     .parts = "'<long>'|'<ab>'|'count':'2'"},
    {"POST /v3/kv/range {'key':'<x/$S/>','range_end':'AA==','limit':'1'}", 200, .parts = "'<long>'|!'<ab>'"},
    {"POST /v3/kv/range {'key':'<x/$S/>','range_end':'<x/>'}", 200, .parts = "!'kvs'"},
    {},
};

static const struct exchange etcd_watches[] = {
    {"POST /v3/watch {'create_request':{'key':'<x/b>','range_end':'<x/b>'}}"
     "{'create_request':{'key':'<x/b>','start_revision':-1}}"
     "{'create_request':{'key':'<x/b>','watch_id':-1}}"
     "{'create_request':{'key':'<x/b>','watch_id':1}}{'create_request':{'key':'<x/b>','watch_id':1}}"
     "{'create_request':{'key':'<x/b>'}}{'create_request':{'key':'<x" LONG ">'}}"
     "{'cancel_request':{'watch_id':9}}{}{'cancel_request':{'watch_id':1}}", .status = 0},
    {nullptr, 200, .parts = "range is empty|compacted|is reserved|'watch_id':'1','created':true}|duplicate watch ID|"
                         "'watch_id':'2','created':true}|'watch_id':'1','canceled':true|!'watch_id':'9'"},
    {},
};

static const struct exchange etcd_large_range[] = {
    {"POST /v3/kv/put {'key':'<x/$S/a>','value':'~11250~" SIXTY_FOUR "~'}", 200, .waits = true},
    {"POST /v3/kv/put {'key':'<x/$S/b>','value':'~11250~" SIXTY_FOUR "~'}", 200, .waits = true},
    {"POST /v3/kv/range {'key':'<x/$S/>','range_end':'<x/$S0>'}", 200,
     "{'kvs':[{'key':'<x/$S/a>'|'},{'key':'<x/$S/b>'|'}],'header':{|'count':'2'}", .waits = true},
    {},
};

static const struct exchange etcd_users[] = {
    {"POST /v3/auth/status {}", 200, .parts = "!'enabled'"},
    {"POST /v3/auth/authenticate {'name':'u$S','password':'p'}", 400, .parts = ETCD_ERROR("authentication is not enabled")},
    {"POST /v3/auth/enable {}", 400, .parts = ETCD_ERROR("root user does not exist")},
    {"POST /v3/auth/user/add {'name':'u$S','options':{'no_password':true}}", .status = 200},
    {"POST /v3/auth/user/add {'name':'u$S','password':'p'}", 400, ETCD_ERROR("user name already exists"), .waits = true},
    {"POST /v3/auth/user/changepw {'name':'u$S','password':'p'}", 200, .waits = true},
    {"POST /v3/auth/role/add {'name':'root'}", .status = 200},
    {"POST /v3/auth/role/delete {'role':'root'}", 400, .parts = ETCD_ERROR("invalid auth management")},
    {"POST /v3/auth/role/add {'name':'r$S'}", .status = 200},
    {"POST /v3/auth/role/add {'name':'r$S'}", 400, .parts = ETCD_ERROR("role name already exists")},
    {"POST /v3/auth/role/grant {'name':'r$S','perm':{'permType':'WRITE','key':'<b>','range_end':'<d>'}}", .status = 200},
    {"POST /v3/auth/role/grant {'name':'r$S','perm':{'permType':2,'key':'<b>','range_end':'<c>'}}", .status = 200},
    {"POST /v3/auth/role/grant {'name':'r$S','perm':{'range_end':'<a>'}}", .status = 200},
    {"POST /v3/auth/role/grant {'name':'r$S','perm':{'permType':3,'key':'<b>'}}", .status = 400},
    {"POST /v3/auth/role/get {'role':'r$S'}", 200,
     .parts = "[{'key':'AA==','range_end':'<a>'},{'permType':'READWRITE','key':'<b>','range_end':'<c>'},{'permType':'WRITE'"},
    {"POST /v3/auth/role/revoke {'role':'r$S','key':'<b>','range_end':'<d>'}", .status = 200},
    {"POST /v3/auth/role/revoke {'role':'r$S','key':'<b>','range_end':'<d>'}", 400, .parts = ETCD_ERROR("permission is not granted")},
    {"POST /v3/auth/user/grant {'user':'u$S','role':'root'}", .status = 200},
    {"POST /v3/auth/user/grant {'user':'u$S','role':'r$S'}", .status = 200},
    {"POST /v3/auth/user/get {'name':'u$S'}", 200, .parts = "'roles':['r$S','root']"},
    {"POST /v3/auth/user/revoke {'name':'u$S','role':'r$S'}", .status = 200},
    {"POST /v3/auth/user/get {'name':'u$S'}", 200, .parts = "'roles':['root']"},
    {"POST /v3/auth/role/delete {'role':'r$S'}", .status = 200},
    {"POST /v3/auth/role/list {}", 200, .parts = "'root'|!'r$S'|!'admin'"},
    {"POST /v3/auth/user/list {}", 200, .parts = "'u$S'"},
    {"POST /v3/auth/user/delete {'name':'u$S'}", .status = 200},
    {},
};

/* ---- raftkv-etcd ---- */

#define HANDLED(method, service, code)                                                             \
    .counter = "grpc_server_handled_total{grpc_code='" code "',grpc_method='" method               \
               "',grpc_service='etcdserverpb." service "',grpc_type='unary'}"

static const struct exchange replacement_requests[] = {
    {"POST /v3/cluster/member/add {}", 400, .parts = ETCD_ERROR("given member URLs are invalid")},
    {"POST /v3/cluster/member/add {'peerURLs':['none']}", 400, .parts = ETCD_ERROR("given member URLs are invalid")},
    {"POST /v3/cluster/member/add {'peerURLs':['$P0']}", 400, .parts = ETCD_ERROR("Peer URLs already exists")},
    {"POST /v3/cluster/member/remove {'ID':1}", 404, ETCD_ERROR("member not found"), HANDLED("MemberRemove", "Cluster", "NotFound")},
    {"POST /v3/cluster/member/update {'ID':1,'peerURLs':['$P9']}", 404, .parts = ETCD_ERROR("member not found")},
    {"POST /v3/cluster/member/promote {'ID':1}", 404, .parts = ETCD_ERROR("member not found")},
    {"POST /v3/kv/put {'key':'<x/$S>'}", 200, .counter = "etcd_mvcc_put_total"},
    {"POST /v3/kv/deleterange {'key':'<x/$S>'}", 200, .counter = "etcd_mvcc_delete_total"},
    {"POST /v3/kv/range {'key':'<x/$S>'}", 200, .counter = "etcd_mvcc_range_total"},
    {"POST /v3/kv/txn {'success':[" RANGE_OP "]}", 200, .counter = "etcd_mvcc_txn_total"},
    {"POST /v3/kv/txn {'success':[" RANGE_OP "]}", 200, .counter = "etcd_mvcc_range_total"},
    {"POST /v3/lease/grant {'TTL':600}", 200, .counter = "etcd_debugging_lease_granted_total"},
    {"GET etcd:/health", 200, .counter = "etcd_server_health_success"},
    {"GET etcd:/metrics", 200, "\netcd_server_proposals_pending 0\n", .waits = true},
    {"GET etcd:/readyz/none", .status = 404},
    {"GET etcd:/health", 200, "'fault_tolerance'", .header = "User-Agent: raftkv/simulated"},
    {"GET etcd:/health", 200, "'fault_tolerance'", .header = "RaftKV-Page: 1"},
    {"POST /members {'name':'other','url':'$P9'}", 400, .parts = "etcdctl member"},
    {},
};

/* clang-format on */

static bool always(void)
{
    return true;
}

static bool has_own_api(void)
{
    return !world.plan.etcd;
}

static bool replaces_etcd(void)
{
    return world.plan.etcd;
}

/* A watch does not leave its shard. */
static bool watches_all_keys(void)
{
    return has_own_api() && !truth_sharded();
}

static bool is_one_shard(void)
{
    return !truth_sharded();
}

/* A range of over 1 MiB is translated in steps. It is costly, so only runs with large values have it. */
static bool has_ample_memory(void)
{
    return world.plan.value_bytes > 5000 && world.plan.memory_limit == 0 &&
           world.plan.quota_bytes == 0 && world.plan.members <= 3;
}

/* Handshakes are costly, and small limits refuse a part of each crowd. */
static bool takes_crowds(void)
{
    return has_own_api() && !world.plan.tls && world.plan.memory_limit == 0 &&
           !limit_is_small("pending_writes_max") && !limit_is_small("pending_reads_max") &&
           !limit_is_small("raft.uncommitted_max") && !limit_is_small("write_buffer_bytes");
}

static bool has_tls(void)
{
    return has_own_api() && world.plan.tls;
}

static bool needs_certificates(void)
{
    return has_tls() && world.plan.certificates;
}

/* The model of users does not know the ones that a dialogue adds. */
static bool has_no_users(void)
{
    return has_own_api() && !world.plan.auth;
}

const struct dialogue dialogues[] = {
    {"single requests", native_requests, has_own_api, true},
    {"cursors", cursors, has_own_api, false},
    {"a waiter", wake_ups, has_own_api, false},
    {"watches", watches, watches_all_keys, false},
    {"crowds", crowds, takes_crowds, false},
    {"a client without TLS", without_tls, has_tls, true},
    {"a client without a certificate", without_certificate, needs_certificates, true},
    {"users", native_users, has_no_users, false},
    {"single requests of etcd", etcd_requests, always, true},
    {"encodings of etcd", etcd_encodings, always, false},
    {"watches of etcd", etcd_watches, is_one_shard, false},
    {"a large range of etcd", etcd_large_range, has_ample_memory, false},
    {"users of etcd", etcd_users, has_no_users, false},
    {"single requests of raftkv-etcd", replacement_requests, replaces_etcd, true},
    {.name = nullptr},
};
