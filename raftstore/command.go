package raftstore

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	"github.com/pgctl/pgctl/node/model"
)

// The bounds of what one Apply may carry. A larger one is refused before it is sent.
const (
	maxUnit     = 1 << 20 // bytes of one Apply
	maxCommands = 1024    // commands of one Apply
	wireVersion = 1       // of entries and units
)

// How a command's body is written.
const (
	bodyJSON   = 1
	bodyPacked = 2 // its fields one after the other
)

// packed commands are written by the thousand a second, and read by every server.
type packed interface {
	pack(to []byte) []byte
}

// unpacked is the reverse; what is damaged shows in the reader.
type unpacked interface {
	unpack(r *wireReader)
}

// Command is one change of the replicated state. The exported command types of this package are all
// there are.
type Command interface {
	kind() string    // stable name on the wire
	check() error    // what is wrong whatever the state is
	apply(*tx) error // must depend on the command and the transaction alone
}

// kinds makes an empty command of each kind, to be filled from the wire.
var kinds = map[string]func() Command{
	"cluster.put":      func() Command { return new(PutCluster) },
	"cluster.delete":   func() Command { return new(DeleteCluster) },
	"cluster.age":      func() Command { return new(AgeCluster) },
	"cluster.undelete": func() Command { return new(UndeleteCluster) },
	"cluster.purge":    func() Command { return new(PurgeCluster) },
	"host.put":         func() Command { return new(PutHost) },
	"host.learn":       func() Command { return new(LearnHost) },
	"host.drain":       func() Command { return new(DrainHost) },
	"host.remove":      func() Command { return new(RemoveHost) },
	"leadership.set":   func() Command { return new(SetLeadership) },
	"instances.set":    func() Command { return new(SetInstances) },
	"secrets.put":      func() Command { return new(PutSecrets) },
	"setting.put":      func() Command { return new(PutSetting) },
	"events.record":    func() Command { return new(RecordEvents) },
	"deed.record":      func() Command { return new(RecordAuditEntry) },
	"authority.set":    func() Command { return new(SetCA) },
	"certificate.know": func() Command { return new(KnowCertificate) },
	"certificate.bar":  func() Command { return new(BarCertificate) },
	"keyring.rotate":   func() Command { return new(RotateKeys) },
	"keyring.turn":     func() Command { return new(TurnKeys) },
	"token.create":     func() Command { return new(CreateToken) },
	"token.revoke":     func() Command { return new(RevokeToken) },
	"restore.begin":    func() Command { return new(restoreBegin) },
	"restore.chunk":    func() Command { return new(restoreChunk) },
	"restore.commit":   func() Command { return new(restoreCommit) },
}

// encodeUnit renders the commands of one Apply: version, time, count, then kind, version and JSON
// body of each.
func encodeUnit(at time.Time, cmds []Command) ([]byte, error) {
	if len(cmds) == 0 || len(cmds) > maxCommands {
		return nil, model.Errorf(model.CodeInvalid, "%d commands at once; 1 to %d are possible", len(cmds), maxCommands)
	}
	unit := append(make([]byte, 0, 256), wireVersion)
	unit = binary.AppendVarint(unit, at.UnixNano())
	unit = binary.AppendUvarint(unit, uint64(len(cmds)))
	for _, c := range cmds {
		if err := c.check(); err != nil {
			return nil, err
		}
		unit = appendBytes(unit, c.kind())
		if p, ok := c.(packed); ok {
			unit = appendBytes(append(unit, bodyPacked), p.pack(make([]byte, 0, 512)))
			continue
		}
		body, err := json.Marshal(c)
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "%s cannot be encoded: %v", c.kind(), err)
		}
		unit = appendBytes(append(unit, bodyJSON), body)
	}
	if len(unit) > maxUnit {
		return nil, model.Errorf(model.CodeInvalid, "the change has %d bytes; %d are possible", len(unit), maxUnit).
			WithHint("split it into smaller changes")
	}
	return unit, nil
}

// decodeUnit is the reverse of encodeUnit, for bytes from anywhere.
func decodeUnit(unit []byte) (time.Time, []Command, error) {
	r := wireReader{data: unit}
	if v := r.byte(); v != wireVersion && r.err == nil {
		return time.Time{}, nil, model.Errorf(model.CodeInvalid, "version %d of a change is unknown here", v).
			WithHint("all daemons need the same version of pgctl")
	}
	at := time.Unix(0, r.varint()).UTC()
	n := r.uvarint()
	if n == 0 || n > maxCommands {
		r.fail()
	}
	cmds := make([]Command, 0, min(n, maxCommands))
	for range n {
		kind, version, body := r.bytes(), r.byte(), r.bytes()
		if r.err != nil {
			break
		}
		c, err := decodeCommand(string(kind), version, body)
		if err != nil {
			return at, nil, err
		}
		if err := c.check(); err != nil {
			return at, nil, err
		}
		cmds = append(cmds, c)
	}
	if r.end() != nil {
		return at, nil, model.Errorf(model.CodeInvalid, "the change is damaged")
	}
	return at, cmds, nil
}

// foreign says whether a unit has what only a newer version of pgctl knows. Packed bodies have a version for that.
func foreign(unit []byte) error {
	r := wireReader{data: unit}
	version := r.byte()
	if version != wireVersion && r.err == nil {
		return newer("version %d of a change", version)
	}
	_ = r.varint()
	for n := r.uvarint(); n > 0 && r.err == nil; n-- {
		kind, how, body := string(r.bytes()), r.byte(), r.bytes()
		empty, known := kinds[kind]
		if r.err == nil && (!known || how > bodyPacked) {
			return newer("version %d of command %.40q", how, kind)
		}
		if r.err != nil || how != bodyJSON {
			continue
		}
		if err := decodeStrictly(body, empty()); model.CodeOf(err) == model.CodeUnavailable {
			return err
		}
	}
	return nil // what is damaged shows when it is decoded
}

func newer(format string, args ...any) error {
	return model.Errorf(model.CodeUnavailable, format+" is unknown here: it is of a newer pgctl", args...).
		WithHint("finish the upgrade: all servers need the same version")
}

func decodeCommand(kind string, version byte, body []byte) (Command, error) {
	var c Command
	var err error
	empty, known := kinds[kind]
	if known {
		c = empty()
	}
	if own, packs := c.(unpacked); packs && version == bodyPacked {
		r := wireReader{data: body}
		own.unpack(&r)
		err = r.end()
	} else if known && version == bodyJSON {
		err = json.Unmarshal(body, c)
	} else {
		return nil, model.Errorf(model.CodeInvalid, "version %d of command %.40q is unknown here", version, kind).
			WithHint("all daemons need the same version of pgctl")
	}
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "the body of command %s is damaged: %v", kind, err)
	}
	return c, nil
}

// encodeEntry packs units into one Raft entry.
func encodeEntry(batch []*pending) []byte {
	size := 16
	for _, p := range batch {
		size += len(p.unit) + binary.MaxVarintLen32
	}
	entry := append(make([]byte, 0, size), wireVersion)
	entry = binary.AppendUvarint(entry, uint64(len(batch)))
	for _, p := range batch {
		entry = appendBytes(entry, p.unit)
	}
	return entry
}

// decodeEntry is the reverse of encodeEntry, for bytes from anywhere. The units alias the entry.
func decodeEntry(entry []byte) ([][]byte, error) {
	r := wireReader{data: entry}
	v, n := r.byte(), r.uvarint()
	if v != wireVersion || n > uint64(len(entry)) {
		return nil, fmt.Errorf("entry of version %d with %d units", v, n)
	}
	units := make([][]byte, 0, n)
	for range n {
		units = append(units, r.bytes())
	}
	if r.end() != nil {
		return nil, fmt.Errorf("entry with %d units is damaged", n)
	}
	return units, nil
}

func appendBytes[T []byte | string](to []byte, data T) []byte {
	return append(binary.AppendUvarint(to, uint64(len(data))), data...)
}

// wireReader reads what the append functions of encoding/binary wrote; after the first error
// everything read is zero.
type wireReader struct {
	data []byte
	err  error
}

func (r *wireReader) fail() {
	r.data, r.err = nil, fmt.Errorf("damaged")
}

// end is an error also when something is left.
func (r *wireReader) end() error {
	if len(r.data) > 0 {
		r.fail()
	}
	return r.err
}

func (r *wireReader) byte() byte {
	if len(r.data) == 0 {
		r.fail()
		return 0
	}
	b := r.data[0]
	r.data = r.data[1:]
	return b
}

func (r *wireReader) uvarint() uint64 {
	v, n := binary.Uvarint(r.data)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.data = r.data[n:]
	return v
}

func (r *wireReader) varint() int64 {
	v, n := binary.Varint(r.data)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.data = r.data[n:]
	return v
}

func (r *wireReader) bytes() []byte {
	n := r.uvarint()
	if n > uint64(len(r.data)) {
		r.fail()
		return nil
	}
	b := r.data[:n:n]
	r.data = r.data[n:]
	return b
}

// checkName bounds what becomes a key, a file name and a host name.
func checkName(field, name string, limit int) error {
	if len(name) > limit || !isName(name) {
		return model.Errorf(model.CodeInvalid, "%.80q is not a name: 1 to %d letters, digits, '-', '_' and '.', "+
			"a letter or digit first and last", name, limit).At(field)
	}
	return nil
}

// isName spares every change a regular expression.
func isName(name string) bool {
	for i, c := range []byte(name) {
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		if !letter && (i == 0 || i == len(name)-1 || c != '-' && c != '_' && c != '.') {
			return false
		}
	}
	return name != ""
}

// expectRevision compares a row's revision (0: there is none) with what a command expected (nil: any).
func expectRevision(what string, expect *uint64, have uint64) error {
	switch {
	case expect == nil || *expect == have:
		return nil
	case *expect == 0:
		return model.Errorf(model.CodeConflict, "%s exists already", what).At("revision")
	case have == 0:
		return model.Errorf(model.CodeNotFound, "there is no %s", what)
	}
	return model.Errorf(model.CodeConflict, "%s was changed meanwhile: revision %d, not %d", what, have, *expect).
		At("revision").WithHint("read it again and repeat the change")
}
