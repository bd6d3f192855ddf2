// The load of a large Kubernetes cluster on RaftKV and on etcd: kubeload RAFTKV_NODE ETCD PODS DIRECTORY
//
// Both stores do the same fixed work, which measure() lists, and every answer is checked. Each line of output is
//
//	PHASE.METRIC raftkv=NUMBER etcd=NUMBER ratio=RAFTKV/ETCD
//
// These metrics are sums over the three members, for one operation:
//
//	cpu_us      CPU time, in user space and in the kernel
//	file_bytes  bytes passed to write calls on files
//	disk_bytes  page cache that those calls made dirty (write_bytes of /proc/PID/io); varies much more between runs
//	peer_bytes  TCP payload on the ports for members, in both directions
//
// per_s, p99_ms and seconds are wall time, and need an idle machine. Sizes in MB are those of the largest member.
// The exit status is 0 after a complete run, and 2 otherwise.
//
// For experiments, ONLY=raftkv or ONLY=etcd runs one store, and TARGET=leader sends all writes to the leader.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

var ctx = context.Background()
var processes sync.Map // those that are running

func fail(format string, arguments ...any) {
	log.Printf("FAILED "+format, arguments...)
	processes.Range(func(p, _ any) bool {
		p.(*os.Process).Kill()
		p.(*os.Process).Wait()
		return true
	})
	os.Exit(2)
}

func must[T any](value T, err error) T {
	if err != nil {
		fail("%v", err)
	}
	return value
}

func ok(err error) { must(0, err) }

func want[T comparable](what string, got, expected T) {
	if got != expected {
		fail("%s: %v, expected %v", what, got, expected)
	}
}

func await(what string, done func() bool) {
	for began := time.Now(); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > patience {
			fail("waited in vain for %s", what)
		}
	}
}

func main() {
	log.SetFlags(log.Ltime)
	want("the number of arguments", len(os.Args)-1, 4)
	pods := must(strconv.Atoi(os.Args[3]))
	want("a positive number of pods", pods > 0, true)
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	go func() { fail("%v", <-signals) }()
	programs := []string{must(exec.LookPath(os.Args[1])), must(exec.LookPath(os.Args[2]))}
	var clusters []*cluster
	for i, store := range []string{"raftkv", "etcd"} {
		if only := os.Getenv("ONLY"); only == "" || only == store {
			c := newCluster(store, programs[i], os.Args[4])
			c.measure(pods)
			clusters = append(clusters, c)
		}
	}
	want("a known store in ONLY", len(clusters) > 0, true)
	for _, name := range clusters[0].names {
		fmt.Print(name)
		for _, c := range clusters {
			fmt.Printf(" %s=%.3f", c.store, c.results[name])
		}
		if len(clusters) == 2 && strings.HasSuffix(name, "_bytes") && clusters[1].results[name] < 10 {
			fmt.Print(" ratio=nan") // etcd writes nothing in this phase
		} else if len(clusters) == 2 {
			fmt.Printf(" ratio=%.3f", clusters[0].results[name]/clusters[1].results[name])
		}
		fmt.Println()
	}
}
