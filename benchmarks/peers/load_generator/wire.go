// ZooKeeper's encoding, as far as the loads need it.

package main

import "encoding/binary"

const (
	opCreate       = 1
	opDelete       = 2
	opExists       = 3
	opGetData      = 4
	opSetData      = 5
	opSync         = 9
	opGetChildren2 = 12
	opCheck        = 13
	opMulti        = 14
	opCloseSession = -11

	persistent           = 0
	persistentSequential = 2
	ephemeralSequential  = 3

	anyVersion      = -1
	allPermissions  = 31
	noNode          = -101
	eventXid        = -1
	nodeDeleted     = 2
	nodeDataChanged = 3
	statBytes       = 68
)

type encoder struct{ bytes []byte }

func (e *encoder) int32(number int32) *encoder {
	e.bytes = binary.BigEndian.AppendUint32(e.bytes, uint32(number))
	return e
}

func (e *encoder) int64(number int64) *encoder {
	e.bytes = binary.BigEndian.AppendUint64(e.bytes, uint64(number))
	return e
}

func (e *encoder) bool(truth bool) *encoder {
	if truth {
		e.bytes = append(e.bytes, 1)
	} else {
		e.bytes = append(e.bytes, 0)
	}
	return e
}

func (e *encoder) string(text string) *encoder {
	e.int32(int32(len(text)))
	e.bytes = append(e.bytes, text...)
	return e
}

func (e *encoder) create(path string, data value, mode int32) {
	e.string(path).value(data)
	e.int32(1).int32(allPermissions).string("world").string("anyone")
	e.int32(mode)
}

func (e *encoder) setData(path string, data value) {
	e.string(path).value(data).int32(anyVersion)
}

// multiHeader begins an operation of a multi.
func (e *encoder) multiHeader(op int32) *encoder {
	return e.int32(op).bool(false).int32(-1)
}

func (e *encoder) endMulti() {
	e.int32(-1).bool(true).int32(-1)
}

// A decoder holds the unread bytes of a frame. They are valid until the session reads its next frame.
type decoder struct{ rest []byte }

func (d *decoder) take(count int) []byte {
	if count < 0 || count > len(d.rest) {
		fail("a response has %d bytes left, but its next field has %d", len(d.rest), count)
	}
	taken := d.rest[:count]
	d.rest = d.rest[count:]
	return taken
}

func (d *decoder) int32() int32   { return int32(binary.BigEndian.Uint32(d.take(4))) }
func (d *decoder) int64() int64   { return int64(binary.BigEndian.Uint64(d.take(8))) }
func (d *decoder) buffer() []byte { return d.take(int(d.int32())) }
func (d *decoder) skipStat()      { d.take(statBytes) }

func (d *decoder) expectPath(path string) {
	if actual := d.buffer(); string(actual) != path {
		fail("a response names %s in place of %s", actual, path)
	}
}

// expectMultiHeader fails for a multi that was rolled back, whose results all have the type -1.
func (d *decoder) expectMultiHeader(op int32) {
	actual := d.int32()
	d.take(1)
	code := d.int32()
	if actual != op {
		fail("a multi has a result of type %d with the error %d in place of type %d", actual, code, op)
	}
}

// A value tells which znode it belongs to, and which write has stored it. It is padded to valueBytes.
type value struct{ znode, stamp int64 }

const valueBytes = 100

var padding [valueBytes - 16]byte

func (e *encoder) value(data value) *encoder {
	e.int32(valueBytes).int64(data.znode).int64(data.stamp)
	e.bytes = append(e.bytes, padding[:]...)
	return e
}

// expectValue reads the response to a getData. An expected stamp of 0 matches any write.
func (d *decoder) expectValue(expected value) {
	data := decoder{d.buffer()}
	actual := value{znode: data.int64(), stamp: data.int64()}
	data.take(len(padding))
	d.skipStat()
	if expected.stamp == 0 {
		expected.stamp = actual.stamp
	}
	if actual != expected {
		fail("a read returned the value %+v in place of %+v", actual, expected)
	}
}
