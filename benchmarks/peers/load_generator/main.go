// This program puts one load on a ZooKeeper ensemble, and checks every response. ../loads.py runs it.
//
// It writes the protocol's frames itself, because it shares its processors with the members.
// A wrong response ends it with a message and the exit code 1.
//
// The caller reads the members' CPU time before and after the measured part, so the program waits for it twice:
// it prints "ready" and waits for a line, and later it prints its result as JSON and waits for another line.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// A load opens its sessions, passes its work to run.measure, and closes the sessions.
type load func(*run)

var loads = map[string]load{
	"reads":           requests{clients: 48, depth: 1, sender: reads}.run,
	"children":        requests{clients: 12, depth: 1, sender: listings}.run,
	"mix-pipelined":   requests{clients: 6, depth: 100, sender: mix}.run,
	"mix":             requests{clients: 48, depth: 1, sender: mix}.run,
	"watchers":        watchers,
	"sets-pipelined":  requests{clients: 6, depth: 100, sender: writes}.run,
	"creates-deletes": requests{clients: 48, depth: 1, sender: createsAndDeletes}.run,
	"multi":           requests{clients: 48, depth: 1, sender: multis}.run,
	"lock":            lockHandoffs,
}

type run struct {
	servers  []string
	duration time.Duration
	// After the time is over, a load begins nothing new. What it has begun is awaited and counted.
	over       atomic.Bool
	operations atomic.Int64
}

func main() {
	servers := flag.String("servers", "", "HOST:PORT of each member, separated by commas")
	name := flag.String("load", "", "the name of the load")
	duration := flag.Duration("duration", time.Second, "the length of the load")
	flag.Parse()
	chosen, known := loads[*name]
	if !known {
		fail("there is no load %q", *name)
	}
	r := &run{servers: strings.Split(*servers, ","), duration: *duration}
	createTree(r.servers[0])
	chosen(r)
}

func (r *run) measure(work func()) {
	caller := bufio.NewScanner(os.Stdin)
	fmt.Println("ready")
	caller.Scan()
	cpuBefore := ownCPU()
	began := time.Now()
	time.AfterFunc(r.duration, func() { r.over.Store(true) })
	work()
	must(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"operations":      r.operations.Load(),
		"seconds":         time.Since(began).Seconds(),
		"generator_cpu_s": (ownCPU() - cpuBefore).Seconds(),
	}))
	caller.Scan()
}

// openSessions spreads the sessions evenly over the members.
func (r *run) openSessions(count int) []*session {
	sessions := make([]*session, count)
	// More connections at once would overflow the listen backlog of Apache's server, which is 50.
	connecting := make(chan struct{}, 40)
	inParallel(count, func(number int) {
		connecting <- struct{}{}
		sessions[number] = openSession(r.servers[number%len(r.servers)])
		<-connecting
	})
	return sessions
}

func closeSessions(sessions []*session) {
	inParallel(len(sessions), func(number int) { sessions[number].close() })
}

func inParallel(count int, work func(number int)) {
	var group sync.WaitGroup
	group.Add(count)
	for number := 0; number < count; number++ {
		go func(number int) {
			defer group.Done()
			work(number)
		}(number)
	}
	group.Wait()
}

func ownCPU() time.Duration {
	var usage syscall.Rusage
	must(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func must(err error) {
	if err != nil {
		fail("%v", err)
	}
}

// failing is never unlocked, so that only the first failure is printed.
var failing sync.Mutex

func fail(format string, arguments ...any) {
	failing.Lock()
	fmt.Fprintf(os.Stderr, format+"\n", arguments...)
	os.Exit(1)
}
