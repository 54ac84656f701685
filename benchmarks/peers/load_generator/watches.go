// The loads in which sessions wait for events.

package main

import (
	"path"
	"sync"
	"time"
)

const (
	watchingSessions = 1_000
	contenders       = 12
)

// watchers changes a znode that all sessions watch. An operation is one event, and the read that watches again.
func watchers(r *run) {
	sessions := r.openSessions(watchingSessions)
	writer := openSession(r.servers[0])
	change := func(watchAgain bool) {
		data := value{stamp: time.Now().UnixNano()}
		writer.request(opSetData).setData(watchedPath, data)
		writer.flush()
		inParallel(len(sessions), func(number int) {
			sessions[number].awaitEvent(event{kind: nodeDataChanged, path: watchedPath})
			readWatched(sessions[number], data, watchAgain)
		})
		writer.response()
	}
	inParallel(len(sessions), func(number int) { readWatched(sessions[number], value{}, true) })
	r.measure(func() {
		for !r.over.Load() {
			change(true)
			r.operations.Add(watchingSessions)
		}
	})
	// This change shows that the last reads have set their watches too.
	change(false)
	closeSessions(append(sessions, writer))
}

func readWatched(s *session, expected value, watch bool) {
	s.request(opGetData).string(watchedPath).bool(watch)
	body := s.call()
	s.expectNoEvent()
	body.expectValue(expected)
}

// lockHandoffs lets sessions take one lock by ZooKeeper's recipe, and release it at once. An operation is one turn.
func lockHandoffs(r *run) {
	sessions := r.openSessions(contenders)
	witness := lockWitness{unreleased: map[string]bool{}}
	r.measure(func() {
		inParallel(contenders, func(number int) {
			for !r.over.Load() {
				takeTurn(sessions[number], &witness)
				r.operations.Add(1)
			}
		})
	})
	closeSessions(sessions)
}

func takeTurn(s *session, witness *lockWitness) {
	s.request(opCreate).create(lockPath+"/lock-", value{}, ephemeralSequential)
	body := s.call()
	name := path.Base(string(body.buffer()))
	witness.queue(name)
	for ahead := predecessor(s, name); ahead != ""; ahead = predecessor(s, name) {
		awaitDeletion(s, lockPath+"/"+ahead)
	}
	witness.holdAndRelease(name)
	s.request(opDelete).string(lockPath + "/" + name).int32(anyVersion)
	s.call()
}

// predecessor returns the contender just before this one, or "" if this one has the lock.
func predecessor(s *session, name string) string {
	s.request(opGetChildren2).string(lockPath).bool(false)
	body := s.call()
	nearest := ""
	for left := body.int32(); left > 0; left-- {
		if child := string(body.buffer()); nearest < child && child < name {
			nearest = child
		}
	}
	return nearest
}

func awaitDeletion(s *session, znode string) {
	s.request(opGetData).string(znode).bool(true)
	s.flush()
	if _, found := s.responseOrNoNode(); found {
		s.awaitEvent(event{kind: nodeDeleted, path: znode})
	}
}

// A lockWitness checks the exclusion. The lock is held so briefly that two holders would hardly ever meet,
// so it checks the stricter rule that nobody gets the lock before all earlier contenders have released it.
type lockWitness struct {
	mutex      sync.Mutex
	unreleased map[string]bool
	lastHolder string
}

func (w *lockWitness) queue(name string) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if name <= w.lastHolder {
		fail("%s got the lock before %s had released it", w.lastHolder, name)
	}
	w.unreleased[name] = true
}

func (w *lockWitness) holdAndRelease(name string) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for other := range w.unreleased {
		if other < name {
			fail("%s got the lock before %s had released it", name, other)
		}
	}
	delete(w.unreleased, name)
	w.lastHolder = name
}
