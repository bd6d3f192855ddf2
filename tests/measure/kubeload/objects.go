// The calls of Kubernetes' API server, with the checks of their answers.

package main

import (
	"fmt"
	"math/rand"
	"strings"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
	"google.golang.org/grpc"
)

// Values are cut from this mixture of field names, identifiers and binary tags, which is not UTF-8.
var material = func() (text []byte) {
	random := rand.New(rand.NewSource(1))
	words := strings.Fields(`metadata labels ownerReferences spec containers image imagePullPolicy resources limits
		requests volumeMounts status conditions lastTransitionTime containerStatuses podIP tolerations env ports`)
	for len(text) < 8<<20 {
		text = fmt.Appendf(text, `"f:%s":{},`, words[random.Intn(len(words))])
		if random.Intn(3) == 0 {
			text = fmt.Appendf(text, "\x9a\x01\x10%016x", random.Uint64())
		}
	}
	return
}()

type object struct {
	sync.Mutex
	key      []byte
	size     int
	revision int64
}

// write is the API server's Txn, which creates the object if its revision is 0.
func (c *cluster) write(o *object, i int) {
	o.Lock()
	defer o.Unlock()
	request := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: o.key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: o.revision}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{Key: o.key, Value: material[i*7919%(len(material)-o.size):][:o.size]}}}},
	}
	if o.revision > 0 {
		request.Failure = []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: o.key}}}}
	}
	reply := must(c.targets[i%len(c.targets)].kv.Txn(ctx, request))
	want("the success of a Txn", reply.Succeeded, true)
	o.revision = reply.Header.Revision
}

// watch counts the events under a prefix until the connection is closed.
func watch(connection *grpc.ClientConn, prefix string, from int64, events *atomic.Int64) {
	stream := must(pb.NewWatchClient(connection).Watch(ctx))
	ok(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: []byte(prefix), RangeEnd: prefixEnd(prefix), StartRevision: from, PrevKv: true}}}))
	go func() {
		for {
			reply, err := stream.Recv()
			if err != nil {
				want("the connection of a watch that ended with "+err.Error(), connection.GetState().String(), "SHUTDOWN")
				return
			}
			want("the cancellation of the watch on "+prefix, reply.Canceled, false)
			for _, e := range reply.Events {
				want("the order of events", e.Kv.ModRevision >= from, true)
				want("the presence of prev_kv", e.PrevKv != nil, e.Kv.Version > 1)
				from = e.Kv.ModRevision + 1
			}
			events.Add(int64(len(reply.Events)))
		}
	}()
}

func resume(m *member, prefixes []string, from, expected int64) {
	var events atomic.Int64
	connection := m.dial()
	defer connection.Close()
	for _, prefix := range prefixes {
		watch(connection, prefix, from, &events)
	}
	await("the events of resumed watches", func() bool { return events.Load() == expected })
}

// list asks the members in turn for the pages of one revision.
func list(members []*member, pods int) {
	request := &pb.RangeRequest{Key: []byte(podPrefix), RangeEnd: prefixEnd(podPrefix), Limit: pageKeys}
	for page := 0; pods > 0; page++ {
		reply := must(members[page%len(members)].kv.Range(ctx, request))
		want("the count of a page", int(reply.Count), pods)
		want("a full page", len(reply.Kvs) == pageKeys || len(reply.Kvs) == pods, true)
		pods -= len(reply.Kvs)
		request.Key = append(reply.Kvs[len(reply.Kvs)-1].Key, 0)
		if page == 0 {
			request.Revision = reply.Header.Revision
		}
	}
}

func count(m *member, pods int) {
	request := &pb.RangeRequest{Key: []byte(podPrefix), RangeEnd: prefixEnd(podPrefix), CountOnly: true}
	want("the count of pods", int(must(m.kv.Range(ctx, request)).Count), pods)
}

func prefixEnd(prefix string) []byte { return []byte(strings.TrimSuffix(prefix, "/") + "0") }
