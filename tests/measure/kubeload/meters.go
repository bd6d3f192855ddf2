// What the members use during a phase: CPU time, bytes written and sent, and space.

package main

import (
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

func (m *member) proc(file string) string {
	return string(must(os.ReadFile(fmt.Sprintf("/proc/%d/%s", m.process.Pid, file))))
}

func (m *member) counter(file, name string) float64 {
	found := regexp.MustCompile(`(?m)^` + name + `:\s*(\d+)`).FindStringSubmatch(m.proc(file))
	want("the presence of "+name, found != nil, true)
	return must(strconv.ParseFloat(found[1], 64))
}

// cpu reads the CPU clock of the process, in microseconds.
func (m *member) cpu() float64 {
	var t syscall.Timespec
	_, _, errno := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, uintptr(^m.process.Pid<<3|2), uintptr(unsafe.Pointer(&t)), 0)
	want("clock_gettime", errno, 0)
	return float64(t.Nano()) / 1e3
}

func (m *member) spaceUsed() (sum float64) {
	filepath.Walk(m.directory, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			sum += 512 * float64(info.Sys().(*syscall.Stat_t).Blocks)
		}
		return nil
	})
	return
}

var socketBytes = regexp.MustCompile(`bytes_(acked|received):(\d+)`)

// sent returns the bytes that members have sent to each other and to clients. It remembers closed connections as it
// last saw them, so it is also called during a phase.
func (c *cluster) sent() (toPeers, toClients float64) {
	c.lock.Lock()
	defer c.lock.Unlock()
	var ports []string
	forPeers := map[string]bool{}
	for _, m := range c.members {
		ports = append(ports, fmt.Sprintf("sport = :%d or sport = :%d", m.peerPort, m.clientPort))
		forPeers[fmt.Sprint("127.0.0.1:", m.peerPort)] = true
	}
	table := must(exec.Command("ss", "-tinHO", "state", "established", "( "+strings.Join(ports, " or ")+" )").Output())
	for _, line := range strings.Split(string(table), "\n") {
		fields := strings.Fields(line)
		for _, found := range socketBytes.FindAllStringSubmatch(line, -1) {
			c.traffic[flow{fields[2], fields[3], found[1] == "acked"}] = must(strconv.ParseFloat(found[2], 64))
		}
	}
	for f, bytes := range c.traffic {
		if forPeers[f.local] {
			toPeers += bytes
		} else if f.outgoing {
			toClients += bytes
		}
	}
	return
}

// output relies on wchar, which counts write() but not send(). On sockets, etcd uses the former and RaftKV the latter.
func (c *cluster) output() (toPeers, toFiles float64) {
	toPeers, toClients := c.sent()
	for _, m := range c.members {
		toFiles += m.counter("io", "wchar")
	}
	if c.store == "etcd" {
		toFiles -= toPeers + toClients
	}
	return
}

func (c *cluster) usage() (cpu, disk float64) {
	for _, m := range c.members {
		cpu += m.cpu()
		disk += m.counter("io", "write_bytes")
	}
	return
}

// settle waits for the work that the members have put off.
func (c *cluster) settle() {
	time.Sleep(flushTime - time.Second)
	await("the members to become idle", func() bool {
		cpu, disk := c.usage()
		time.Sleep(time.Second)
		cpuAfter, diskAfter := c.usage()
		return cpuAfter-cpu < 100e3 && diskAfter-disk < 4e6
	})
}

func (c *cluster) record(name string, value float64) {
	c.names = append(c.names, name)
	c.results[name] = value
}

func (c *cluster) recordLargest(name string, bytes func(*member) float64) {
	sizes := []float64{bytes(c.members[0]), bytes(c.members[1]), bytes(c.members[2])}
	sort.Float64s(sizes)
	c.record(name, sizes[2]/1e6)
}

type phase struct {
	name           string
	count, clients int
	rate           int    // operations a second; 0 means as fast as possible
	finish         func() // only for writes: waits for their remaining cost
}

func (c *cluster) run(p phase, operation func(i int)) {
	log.Printf("%s: %s", c.store, p.name)
	watchdog := time.AfterFunc(2*patience, func() { fail("%s does not end", p.name) })
	defer watchdog.Stop()
	var next atomic.Int64
	var clients sync.WaitGroup
	took := make([]float64, p.count)
	peer, file := c.output()
	cpu, disk := c.usage()
	began := time.Now()
	for n := 0; n < p.clients; n++ {
		clients.Add(1)
		go func() {
			defer clients.Done()
			for i := int(next.Add(1) - 1); i < p.count; i = int(next.Add(1) - 1) {
				due := time.Now()
				if p.rate > 0 {
					due = began.Add(time.Duration(i) * time.Second / time.Duration(p.rate))
					time.Sleep(time.Until(due))
				}
				operation(i)
				took[i] = time.Since(due).Seconds()
			}
		}()
	}
	go func() {
		for ; p.finish != nil && int(next.Load()) < p.count; time.Sleep(time.Second) {
			c.sent()
		}
	}()
	clients.Wait()
	seconds, count := time.Since(began).Seconds(), float64(p.count)
	if p.finish != nil {
		c.sent()
		p.finish()
	}
	cpuAfter, diskAfter := c.usage()
	c.record(p.name+".cpu_us", (cpuAfter-cpu)/count)
	if p.finish == nil {
		c.record(p.name+".seconds", seconds/count)
		return
	}
	sort.Float64s(took)
	peerAfter, fileAfter := c.output()
	c.record(p.name+".file_bytes", (fileAfter-file)/count)
	c.record(p.name+".disk_bytes", (diskAfter-disk)/count)
	c.record(p.name+".peer_bytes", (peerAfter-peer)/count)
	c.record(p.name+".per_s", count/seconds)
	c.record(p.name+".p99_ms", 1e3*took[p.count*99/100])
}
