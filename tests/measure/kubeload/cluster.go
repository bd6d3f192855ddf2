// Three members of either store.

package main

import (
	"context"
	"fmt"
	"math/rand"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
	"google.golang.org/grpc"
)

type member struct {
	command              []string
	directory            string
	clientPort, peerPort int
	process              *os.Process
	connection           *grpc.ClientConn
	kv                   pb.KVClient
}

type cluster struct {
	store   string
	members []*member
	targets []*member // of writes
	names   []string  // of the results, in order
	results map[string]float64

	lock    sync.Mutex
	traffic map[flow]float64
}

// A flow is one direction of a connection that a member has accepted.
type flow struct {
	local, remote string
	outgoing      bool
}

func newCluster(store, program, room string) *cluster {
	c := &cluster{store: store, results: map[string]float64{}, traffic: map[flow]float64{}}
	url := func(port int) string { return fmt.Sprint("http://127.0.0.1:", port) }
	var ports []int
	for len(ports) < 6 { // below the ephemeral range, so that no connection takes one during a restart
		port := 10000 + (os.Getpid()+rand.Intn(20000))%20000
		if l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port)); err == nil {
			defer l.Close()
			ports = append(ports, port)
		}
	}
	all := fmt.Sprintf("m0=%s,m1=%s,m2=%s", url(ports[0]), url(ports[1]), url(ports[2]))
	for i := 0; i < 3; i++ {
		name := fmt.Sprint("m", i)
		m := &member{directory: filepath.Join(room, store+"-"+name), peerPort: ports[i], clientPort: ports[3+i]}
		// The long election timeout keeps one leader on a busy machine.
		m.command = []string{program, "--node-id", name, "--data-dir", m.directory, "--cluster", all,
			"--port", fmt.Sprint(m.peerPort), "--etcd-port", fmt.Sprint(m.clientPort),
			"--election-timeout", "3s", "--log-level", "error"}
		if store == "etcd" { // The snapshot count is kubeadm's.
			m.command = []string{program, "--name", name, "--data-dir", m.directory, "--initial-cluster", all,
				"--listen-peer-urls", url(m.peerPort), "--initial-advertise-peer-urls", url(m.peerPort),
				"--listen-client-urls", url(m.clientPort), "--advertise-client-urls", url(m.clientPort),
				"--quota-backend-bytes", "8589934592", "--snapshot-count", "10000",
				"--election-timeout", "3000", "--logger", "zap", "--log-level", "error"}
		}
		c.members = append(c.members, m)
	}
	c.targets = c.members
	return c
}

func (m *member) start() {
	command := exec.Command(m.command[0], m.command[1:]...)
	command.Stderr = os.Stderr
	ok(command.Start())
	m.process = command.Process
	processes.Store(m.process, nil)
}

func (m *member) kill() {
	m.connection.Close()
	m.process.Kill()
	m.process.Wait()
	processes.Delete(m.process)
}

func (m *member) dial() *grpc.ClientConn {
	return must(grpc.Dial(fmt.Sprint("127.0.0.1:", m.clientPort), grpc.WithInsecure(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(1<<30))))
}

// connect returns when the member has answered a linearizable read.
func (m *member) connect() {
	await("a member to answer", func() bool {
		if strings.Contains(m.proc("status"), "(zombie)") {
			fail("%s has ended", m.command[0])
		}
		brief, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		m.connection = m.dial()
		m.kv = pb.NewKVClient(m.connection)
		_, err := m.kv.Range(brief, &pb.RangeRequest{Key: []byte("health")})
		if err != nil {
			m.connection.Close()
		}
		return err == nil
	})
}

func (m *member) revision() int64 {
	return must(m.kv.Range(ctx, &pb.RangeRequest{Key: []byte("health")})).Header.Revision
}

func (c *cluster) leaderAndFollower() (*member, *member) {
	for i, m := range c.members {
		status := must(pb.NewMaintenanceClient(m.connection).Status(ctx, &pb.StatusRequest{}))
		if status.Leader == status.Header.MemberId {
			return m, c.members[(i+1)%3]
		}
	}
	fail("there is no leader")
	return nil, nil
}
