// The phases of the load, in order.

package main

import (
	"fmt"
	"log"
	"math/rand"
	"os"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
	"google.golang.org/grpc"
)

const (
	podPrefix    = "/registry/pods/"
	leasePrefix  = "/registry/leases/kube-node-lease/"
	writers      = 64
	nodes        = 5000
	podUpdates   = 30000
	leaseUpdates = 50000
	pacedRate    = 800 // a second: 500 node leases and 300 pods
	pacedUpdates = 15 * pacedRate
	keepAlives   = 30000
	pageKeys     = 500
	quietWatches = 100
	flushTime    = 9 * time.Second // RaftKV flushes at most eight seconds after the last write
	patience     = 5 * time.Minute
)

func (c *cluster) measure(podCount int) {
	for _, m := range c.members {
		m.start()
	}
	for _, m := range c.members {
		m.connect()
		defer os.RemoveAll(m.directory)
		defer m.kill()
	}
	if leader, _ := c.leaderAndFollower(); os.Getenv("TARGET") == "leader" {
		c.targets = []*member{leader}
	}
	random := rand.New(rand.NewSource(2))
	objects := make([]object, podCount+nodes)
	pods, leases := objects[:podCount], objects[podCount:]
	for i := range pods {
		pods[i].key = fmt.Appendf(nil, "%steam-%03d/service-%010x-%05x", podPrefix, random.Intn(500), random.Int63n(1<<40), i)
		pods[i].size = 2000 + random.Intn(4001)
	}
	for i := range leases {
		leases[i].key = fmt.Appendf(nil, "%sworker-%08x-%04d", leasePrefix, random.Uint32(), i)
		leases[i].size = 500
	}
	order := random.Perm(podCount)
	updatePod := func(i int) { c.write(&pods[order[i%podCount]], i) }
	updateLease := func(i int) { c.write(&leases[i%nodes], i) }
	c.run(phase{"create", len(objects), writers, 0, c.settle}, func(i int) { c.write(&objects[i], i) })

	// Each of three API servers watches the pods and the node leases at one member.
	var events atomic.Int64
	var watches []*grpc.ClientConn
	beforeUpdates := c.members[0].revision()
	for _, m := range c.members {
		for _, prefix := range []string{podPrefix, leasePrefix} {
			watches = append(watches, m.dial())
			watch(watches[len(watches)-1], prefix, beforeUpdates+1, &events)
		}
	}
	update := func(name string, count, rate int, operation func(int)) {
		events.Store(0)
		c.run(phase{name, count, writers, rate, func() {
			await("the events of "+name, func() bool { return events.Load() == int64(3*count) })
			c.settle()
		}}, operation)
	}
	update("pod_update", podUpdates, 0, updatePod)
	update("node_lease", leaseUpdates, 0, updateLease)
	beforePaced := c.members[0].revision()
	update("paced", pacedUpdates, pacedRate, func(i int) {
		if i%8 < 3 {
			updatePod(podUpdates + i)
		} else {
			updateLease(i/8*5 + i%8)
		}
	})
	for _, connection := range watches {
		connection.Close()
	}

	// One watch catches up with the pods. Then the watches of many kinds resume, each of which has one new event.
	var kinds []string
	for i := 0; i < quietWatches; i++ {
		kinds = append(kinds, fmt.Sprintf("/registry/kind-%03d/", i))
		c.write(&object{key: []byte(kinds[i] + "one"), size: 500}, i)
	}
	c.settle()
	read := func(name string, count int, operation func(int)) { c.run(phase{name, count, 1, 0, nil}, operation) }
	read("resume_pods", 3, func(i int) { resume(c.members[i], []string{podPrefix}, beforePaced+1, pacedUpdates/8*3) })
	read("resume_quiet", 3, func(i int) { resume(c.members[i], kinds, beforeUpdates+1, quietWatches) })

	// An operation is a whole list or count. The write before each gives it a new revision, as in a live cluster.
	read("list", 3, func(i int) { updateLease(i); list(c.members, podCount) })
	read("list_one_member", 3, func(i int) { updateLease(i); list(c.members[i:i+1], podCount) })
	read("count", 60, func(i int) {
		if i%3 == 0 {
			updateLease(i)
		}
		count(c.members[i%3], podCount)
	})

	// etcd maps its file, which counts in rss_mb but not in anonymous_mb.
	c.recordLargest("memory.rss_mb", func(m *member) float64 { return 1024 * m.counter("status", "VmRSS") })
	c.recordLargest("memory.peak_mb", func(m *member) float64 { return 1024 * m.counter("status", "VmHWM") })
	c.recordLargest("memory.anonymous_mb", func(m *member) float64 { return 1024 * m.counter("status", "RssAnon") })
	c.recordLargest("files.mb", (*member).spaceUsed)

	// Kubernetes does not send LeaseKeepAlive, but most other clients of etcd do.
	holders := make(chan func(), writers)
	for i := 0; i < writers; i++ {
		client := pb.NewLeaseClient(c.targets[i%len(c.targets)].connection)
		id := must(client.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 600})).ID
		stream := must(client.LeaseKeepAlive(ctx))
		holders <- func() {
			ok(stream.Send(&pb.LeaseKeepAliveRequest{ID: id}))
			want("the TTL of a renewed lease", must(stream.Recv()).TTL, 600)
		}
	}
	c.run(phase{"keep_alive", keepAlives, writers, 0, c.settle}, func(int) {
		renew := <-holders
		renew()
		holders <- renew
	})

	// A follower is killed, and is back when it has counted the pods. Its files stay in the page cache.
	log.Printf("%s: restart", c.store)
	_, follower := c.leaderAndFollower()
	follower.kill()
	began := time.Now()
	follower.start()
	follower.connect()
	count(follower, podCount)
	c.record("restart.cpu_us", follower.cpu())
	c.record("restart.seconds", time.Since(began).Seconds())
}
