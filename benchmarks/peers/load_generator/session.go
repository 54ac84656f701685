// A session, which checks the order of its responses, their error codes, and its events.

package main

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"time"
)

const (
	// The longest timeout that tickTime=2000 allows. Sessions send no pings, because none idles for so long.
	sessionTimeout = 40 * time.Second
	passwordBytes  = 16
	readBytes      = 32 * 1024
)

type event struct {
	kind int32
	path string
}

type session struct {
	socket net.Conn
	input  *bufio.Reader
	frame  []byte
	output encoder
	// The offset in the output of each frame, whose length flush fills in.
	frameStarts []int
	sentXid     int32
	answeredXid int32
	zxid        int64
	events      []event
}

// openSession returns a session whose member has applied all earlier writes.
func openSession(server string) *session {
	socket, err := net.Dial("tcp", server)
	must(err)
	s := &session{socket: socket, input: bufio.NewReaderSize(socket, readBytes)}
	const protocolVersion, lastZxid, newSession, readOnly = 0, 0, 0, false
	request := s.beginFrame().int32(protocolVersion).int64(lastZxid).int32(int32(sessionTimeout.Milliseconds()))
	request.int64(newSession).string(string(make([]byte, passwordBytes))).bool(readOnly)
	s.flush()
	s.readFrame()
	s.request(opSync).string("/")
	s.call()
	return s
}

func (s *session) close() {
	s.request(opCloseSession)
	s.call()
	s.expectNoEvent()
	must(s.socket.Close())
}

func (s *session) expectNoEvent() {
	if len(s.events) > 0 {
		fail("a session got the surplus event %+v", s.events[0])
	}
}

// request begins a request. The caller appends its body, and flush sends it.
func (s *session) request(op int32) *encoder {
	s.sentXid++
	return s.beginFrame().int32(s.sentXid).int32(op)
}

func (s *session) beginFrame() *encoder {
	s.frameStarts = append(s.frameStarts, len(s.output.bytes))
	return s.output.int32(0)
}

func (s *session) flush() {
	if len(s.frameStarts) == 0 {
		return
	}
	end := len(s.output.bytes)
	for index := len(s.frameStarts) - 1; index >= 0; index-- {
		start := s.frameStarts[index]
		binary.BigEndian.PutUint32(s.output.bytes[start:], uint32(end-start-4))
		end = start
	}
	must(s.socket.SetDeadline(time.Now().Add(sessionTimeout)))
	_, err := s.socket.Write(s.output.bytes)
	must(err)
	s.output.bytes = s.output.bytes[:0]
	s.frameStarts = s.frameStarts[:0]
}

func (s *session) unanswered() int {
	return int(s.sentXid - s.answeredXid)
}

// call sends the requests, which must all succeed, and returns the body of the last response.
func (s *session) call() decoder {
	s.flush()
	for s.unanswered() > 1 {
		s.response()
	}
	return s.response()
}

// response returns the body of the next response, which must be a success.
func (s *session) response() decoder {
	body, found := s.responseOrNoNode()
	if !found {
		fail("request %d got the error %d", s.answeredXid, noNode)
	}
	return body
}

func (s *session) responseOrNoNode() (body decoder, found bool) {
	reply := s.readReply()
	for reply.xid == eventXid {
		s.events = append(s.events, decodeEvent(reply.body))
		reply = s.readReply()
	}
	s.answeredXid++
	if reply.xid != s.answeredXid {
		fail("request %d got the response to %d", s.answeredXid, reply.xid)
	}
	if reply.code != 0 && reply.code != noNode {
		fail("request %d got the error %d", reply.xid, reply.code)
	}
	if reply.zxid < s.zxid {
		fail("the zxid of a session went back from %#x to %#x", s.zxid, reply.zxid)
	}
	s.zxid = reply.zxid
	return reply.body, reply.code == 0
}

// awaitEvent needs a session without unanswered requests. It fails if another event comes first.
func (s *session) awaitEvent(expected event) {
	if len(s.events) == 0 {
		reply := s.readReply()
		if reply.xid != eventXid {
			fail("a session got the response to %d in place of an event", reply.xid)
		}
		s.events = append(s.events, decodeEvent(reply.body))
	}
	if len(s.events) > 1 || s.events[0] != expected {
		fail("a session got the events %+v in place of %+v", s.events, expected)
	}
	s.events = s.events[:0]
}

func decodeEvent(body decoder) event {
	kind := body.int32()
	body.int32() // the state of the session
	return event{kind: kind, path: string(body.buffer())}
}

type reply struct {
	xid  int32
	zxid int64
	code int32
	body decoder
}

func (s *session) readReply() reply {
	frame := s.readFrame()
	header := reply{xid: frame.int32(), zxid: frame.int64(), code: frame.int32()}
	header.body = frame
	return header
}

func (s *session) readFrame() decoder {
	length, err := s.input.Peek(4)
	if err != nil {
		fail("a session got no response or event: %v", err)
	}
	size := 4 + int(binary.BigEndian.Uint32(length))
	if size > len(s.frame) {
		s.frame = make([]byte, size)
	}
	_, err = io.ReadFull(s.input, s.frame[:size])
	must(err)
	return decoder{s.frame[4:size]}
}
