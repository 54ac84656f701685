// The loads in which an operation is one request.

package main

import (
	"math/rand"
	"strconv"
	"time"
)

// A sender appends a client's next request, and returns the check of its response.
type sender func() check
type check func(body decoder)

// requests is a load in which each of the clients keeps `depth` requests under way.
type requests struct {
	clients int
	depth   int
	sender  func(*client) sender
}

func (load requests) run(r *run) {
	sessions := r.openSessions(load.clients)
	senders := make([]sender, load.clients)
	inParallel(load.clients, func(number int) {
		senders[number] = load.sender(newClient(sessions[number], number, load.clients))
	})
	r.measure(func() {
		inParallel(load.clients, func(number int) { load.drive(r, sessions[number], senders[number]) })
	})
	closeSessions(sessions)
}

func (load requests) drive(r *run, s *session, send sender) {
	checks := make([]check, load.depth)
	sent := 0
	answered := 0
	for {
		for !r.over.Load() && sent-answered < load.depth {
			checks[sent%load.depth] = send()
			sent++
		}
		if answered == sent {
			break
		}
		s.flush()
		// All responses that have arrived are taken first, so that their successors need only one system call.
		for more := true; more; more = answered < sent && s.input.Buffered() > 0 {
			checks[answered%load.depth](s.response())
			answered++
		}
	}
	r.operations.Add(int64(answered))
}

// A client has a share of the data znodes to itself. So it knows what each of its reads must return,
// even while writes before and after that read are under way.
type client struct {
	*session
	random *rand.Rand
	values []value
	stamp  int64
}

func newClient(s *session, number, clients int) *client {
	// The stamps begin with the time, so that they differ from those of earlier runs.
	c := &client{session: s, random: rand.New(rand.NewSource(int64(number))), stamp: time.Now().UnixNano()}
	for znode := number; znode < dataZnodes; znode += clients {
		c.values = append(c.values, value{znode: int64(znode)})
	}
	return c
}

// changeValue returns a new value for one of the client's znodes, which later reads must return.
func (c *client) changeValue() value {
	c.stamp++
	changed := &c.values[c.random.Intn(len(c.values))]
	changed.stamp = c.stamp
	return *changed
}

func reads(c *client) sender {
	return func() check {
		expected := c.values[c.random.Intn(len(c.values))]
		c.request(opGetData).string(dataPaths[expected.znode]).bool(false)
		return func(body decoder) { body.expectValue(expected) }
	}
}

func writes(c *client) sender {
	return func() check {
		data := c.changeValue()
		c.request(opSetData).setData(dataPaths[data.znode], data)
		return func(body decoder) { body.skipStat() }
	}
}

func mix(c *client) sender {
	read := reads(c)
	write := writes(c)
	return func() check {
		if c.random.Intn(10) == 0 {
			return write()
		}
		return read()
	}
}

func listings(c *client) sender {
	return func() check {
		c.request(opGetChildren2).string(listedPath).bool(false)
		return checkListing
	}
}

func checkListing(body decoder) {
	if count := body.int32(); count != listedChildren {
		fail("a listing has %d children in place of %d", count, listedChildren)
	}
	for number := 0; number < listedChildren; number++ {
		body.buffer()
	}
	body.skipStat()
}

func createsAndDeletes(c *client) sender {
	home := createHome(c.session)
	sent := 0
	return func() check {
		path := home + "/node-" + strconv.Itoa(sent/2)
		sent++
		if sent%2 == 1 {
			c.request(opCreate).create(path, value{}, persistent)
			return func(body decoder) { body.expectPath(path) }
		}
		c.request(opDelete).string(path).int32(anyVersion)
		return func(decoder) {}
	}
}

// multis sends ten operations at once: a check, and three times a create, a delete and a setData.
// A multi deletes the znodes that its predecessor has created.
func multis(c *client) sender {
	home := createHome(c.session)
	children := numberedPaths(home+"/first-%d", 3)
	createAll(c.session, children)
	created := 0
	return func() check {
		request := c.request(opMulti)
		request.multiHeader(opCheck).string(home).int32(anyVersion)
		successors := make([]string, len(children))
		for index, child := range children {
			created++
			successors[index] = home + "/node-" + strconv.Itoa(created)
			data := c.changeValue()
			request.multiHeader(opCreate).create(successors[index], value{}, persistent)
			request.multiHeader(opDelete).string(child).int32(anyVersion)
			request.multiHeader(opSetData).setData(dataPaths[data.znode], data)
		}
		request.endMulti()
		children = successors
		return func(body decoder) { checkMulti(body, successors) }
	}
}

func checkMulti(body decoder, created []string) {
	body.expectMultiHeader(opCheck)
	for _, path := range created {
		body.expectMultiHeader(opCreate)
		body.expectPath(path)
		body.expectMultiHeader(opDelete)
		body.expectMultiHeader(opSetData)
		body.skipStat()
	}
}
