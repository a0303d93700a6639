package fsm

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"reflect"
	"time"

	"github.com/pgctl/pgctl/model"
)

// Limits and encoding version of a unit, the encoded commands of one Apply call.
const (
	maxUnit     = 1 << 20 // bytes
	maxCommands = 1024
	wireVersion = 1
)

// Encodings of a command body.
const (
	bodyJSON   = 1
	bodyPacked = 2 // binary, see packer
)

// packer is implemented by commands that have a compact binary encoding.
type packer interface {
	pack(to []byte) []byte
}

// unpacker decodes the output of packer. Errors are recorded in the reader.
type unpacker interface {
	unpack(r *wireReader)
}

// Command is a change to the replicated state. Only types in this package implement it. Only servers
// may propose one, unless it also implements hostCommand.
type Command interface {
	check() error    // validation that does not depend on the state
	apply(*tx) error // must be deterministic
}

// kinds lists all commands by their stable names on the wire.
var kinds = map[string]Command{
	"cluster.put":          PutCluster{},
	"cluster.delete":       DeleteCluster{},
	"cluster.discard-thin": DiscardThinClone{},
	"cluster.reserve":      ReserveAddresses{},
	"cluster.age":          AgeCluster{},
	"cluster.rollback":     RollBackParameters{},
	"cluster.undelete":     UndeleteCluster{},
	"cluster.purge":        PurgeCluster{},
	"cluster.restore":      SetRestore{},
	"cluster.replace":      ReplaceData{},
	"cluster.vacate":       VacateStandby{},
	"cluster.cutover":      CutOver{},
	"cluster.discard":      DiscardData{},
	"upgrade.set":          SetUpgrade{},
	"migration.set":        SetMigration{},
	"migration.cutover":    CompleteCutover{},
	"backups.set":          SetBackups{},
	"repository.identity":  SetRepositoryIdentity{},
	"series.add-set-aside": AddSetAside{},
	"series.add":           AddSeries{},
	"series.update":        UpdateSeries{},
	"unarchived.set":       SetUnarchived{},
	"host.put":             PutHost{},
	"host.register":        RegisterHost{},
	"host.approve":         ApproveHost{},
	"host.drain":           DrainHost{},
	"host.disks":           ReportDisks{},
	"host.duplicate":       ReportDuplicate{},
	"host.renumber":        RenumberHost{},
	"host.reboot":          PlanReboot{},
	"host.remove":          RemoveHost{},
	"leadership.set":       SetLeadership{},
	"leadership.prune":     PruneTimelines{},
	"instances.set":        SetInstances{},
	"standby.release":      ReleaseStandby{},
	"release.start":        StartRelease{},
	"ownerchange.report":   ReportOwnerChange{},
	"scrub.record":         RecordScrub{},
	"source-proof.record":  RecordSourceProof{},
	"drift.set":            SetDrift{},
	"unsafe-commits.set":   SetUnsafeCommits{},
	"slot.update":          UpdateSlot{},
	"retired.age":          AgeRetired{},
	"secrets.put":          PutSecrets{},
	"secrets.delete":       DeleteSecrets{},
	"class.put":            PutClass{},
	"class.delete":         DeleteClass{},
	"fleet-rollout.put":    PutFleetRollout{},
	"setting.put":          PutSetting{},
	"events.record":        RecordEvents{},
	"audit.record":         RecordAuditEntry{},
	"ca.set":               SetCA{},
	"certificate.record":   RecordCertificate{},
	"certificate.revoke":   RevokeCertificate{},
	"keyring.rotate":       RotateKeys{},
	"keyring.advance":      AdvanceKeyRotation{},
	"secret-key.set":       SetSecretKey{},
	"secret-key.apply":     Reencrypt{},
	"token.create":         CreateToken{},
	"token.revoke":         RevokeToken{},
	"vip-pool.add":         AddVirtualIPPool{},
	"vip-pool.remove":      RemoveVirtualIPPool{},
	"vips.set":             SetVirtualIPs{},

	"volumes.report": ReportVolumes{},

	"snapshots.set": SetSnapshots{},
	"kit.set":       SetKit{},

	"named-secret.put":    PutNamedSecret{},
	"named-secret.delete": DeleteNamedSecret{},

	"team.put":             PutTeam{},
	"team.delete":          DeleteTeam{},
	"postgres-team.put":    PutPostgresTeam{},
	"postgres-team.delete": DeletePostgresTeam{},

	"git-sync.put":    PutGitSync{},
	"git-sync.status": SetGitStatus{},
	"git-sync.delete": DeleteGitSync{},

	"webhook.update": UpdateWebhook{},

	"operation.start":  StartOperation{},
	"operation.cancel": CancelOperation{},
	"operation.update": UpdateOperation{},

	"rollout.put": PutRollout{},
	"rollout.end": EndRollout{},

	"restore.begin":  restoreBegin{},
	"restore.chunk":  restoreChunk{},
	"restore.commit": restoreCommit{},

	"revert.record":  RecordRevert{},
	"revert.dismiss": DismissReverts{},
}

// kindNames is the inverse of kinds.
var kindNames = func() map[reflect.Type]string {
	names := map[reflect.Type]string{}
	for kind, c := range kinds {
		names[reflect.TypeOf(c)] = kind
	}
	return names
}()

// kindOf returns the wire name of a command or of a pointer to one. It is empty if kinds lacks the command.
func kindOf(c Command) string { return kindNames[reflect.Indirect(reflect.ValueOf(c)).Type()] }

// newCommand returns a pointer to an empty command of a kind, or nil if that is unknown.
func newCommand(kind string) Command {
	if c, known := kinds[kind]; known {
		return reflect.New(reflect.TypeOf(c)).Interface().(Command)
	}
	return nil
}

// EncodeUnit validates and encodes the commands of one Apply call: version, time and count, followed by the
// kind, encoding and body of each command.
func EncodeUnit(at time.Time, cmds []Command) ([]byte, error) {
	if len(cmds) == 0 || len(cmds) > maxCommands {
		return nil, model.Errorf(model.CodeInvalid, "a change must have 1 to %d commands, not %d",
			maxCommands, len(cmds))
	}

	unit := append(make([]byte, 0, 256), wireVersion)
	unit = binary.AppendVarint(unit, at.UnixNano())
	unit = binary.AppendUvarint(unit, uint64(len(cmds)))

	for _, c := range cmds {
		if err := c.check(); err != nil {
			return nil, err
		}
		kind := kindOf(c)
		if kind == "" {
			return nil, model.Errorf(model.CodeInternal, "command %T is not listed in kinds", c)
		}

		unit = appendBytes(unit, kind)
		if p, ok := c.(packer); ok {
			unit = appendBytes(append(unit, bodyPacked), p.pack(make([]byte, 0, 512)))
			continue
		}
		body, err := json.Marshal(c)
		if err != nil {
			return nil, model.Errorf(model.CodeInvalid, "cannot encode command %s: %w", kind, err)
		}
		unit = appendBytes(append(unit, bodyJSON), body)
	}

	if len(unit) > maxUnit {
		return nil, model.Errorf(model.CodeInvalid, "change of %d bytes exceeds the limit of %d", len(unit), maxUnit).
			WithHint("split it into smaller changes")
	}
	return unit, nil
}

// decodeUnit decodes and validates a unit. The input is untrusted.
func decodeUnit(unit []byte) (time.Time, []Command, error) {
	r := wireReader{data: unit}
	if v := r.byte(); v != wireVersion && r.err == nil {
		return time.Time{}, nil, model.Errorf(model.CodeInvalid, "unsupported change format version %d", v).
			WithHint("all daemons need the same version of pgctl")
	}
	at := time.Unix(0, r.varint()).UTC()
	n := r.uvarint()
	if n == 0 || n > maxCommands {
		r.fail()
	}

	cmds := make([]Command, 0, min(n, maxCommands))
	for range n {
		kind := r.bytes()
		version := r.byte()
		body := r.bytes()
		if r.err != nil {
			break
		}

		c, err := decodeCommand(string(kind), version, body, json.Unmarshal)
		if err != nil {
			return at, nil, err
		}
		if err := c.check(); err != nil {
			return at, nil, err
		}
		cmds = append(cmds, c)
	}

	if r.end() != nil {
		return at, nil, model.Errorf(model.CodeInvalid, "malformed change")
	}
	return at, cmds, nil
}

// checkSupported returns an error if the unit uses a format, command or JSON field of a newer pgctl version.
// Packed bodies are not inspected; changing one requires a new encoding number.
func checkSupported(unit []byte) error {
	_, err := levelOfUnit(unit)
	return err
}

// levelOfUnit returns the feature level that a unit requires, or the error of checkSupported.
func levelOfUnit(unit []byte) (int, error) {
	r := wireReader{data: unit}
	version := r.byte()
	if version != wireVersion && r.err == nil {
		return 0, newerVersionError("change format version %d", version)
	}

	level := 1
	_ = r.varint() // time
	for n := r.uvarint(); n > 0; n-- {
		kind := string(r.bytes())
		encoding := r.byte()
		body := r.bytes()
		if r.err != nil {
			break
		}
		if kinds[kind] == nil || encoding > bodyPacked {
			return 0, newerVersionError("version %d of command %.40q", encoding, kind)
		}

		c, err := decodeCommand(kind, encoding, body, unmarshalStrict)
		if model.CodeOf(err) == model.CodeUnavailable {
			return 0, err
		}
		if err == nil {
			level = max(level, LevelOf(c))
		}
	}
	return level, nil // decodeUnit reports malformed input
}

func newerVersionError(format string, args ...any) error {
	return model.Errorf(model.CodeUnavailable, format+" requires a newer pgctl version", args...).
		WithHint("finish the upgrade: all servers need the same version")
}

func decodeCommand(kind string, version byte, body []byte, unmarshal unmarshalFunc) (Command, error) {
	c := newCommand(kind)
	var err error
	if u, packs := c.(unpacker); packs && version == bodyPacked {
		r := wireReader{data: body}
		u.unpack(&r)
		err = r.end()
	} else if c != nil && version == bodyJSON {
		err = unmarshal(body, c)
	} else {
		return nil, model.Errorf(model.CodeInvalid, "unsupported version %d of command %.40q", version, kind).
			WithHint("all daemons need the same version of pgctl")
	}
	if model.CodeOf(err) == model.CodeUnavailable { // a field of a newer version
		return nil, err
	}
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "malformed body of command %s: %w", kind, err)
	}
	return c, nil
}

// EncodeEntry packs units into the data of one entry.
func EncodeEntry(units ...[]byte) []byte {
	size := 16
	for _, unit := range units {
		size += len(unit) + binary.MaxVarintLen32
	}

	entry := append(make([]byte, 0, size), wireVersion)
	entry = binary.AppendUvarint(entry, uint64(len(units)))
	for _, unit := range units {
		entry = appendBytes(entry, unit)
	}
	return entry
}

// decodeEntry splits an untrusted Raft entry into units, which alias entry.
func decodeEntry(entry []byte) ([][]byte, error) {
	r := wireReader{data: entry}
	v := r.byte()
	n := r.uvarint()
	if v != wireVersion || n > uint64(len(entry)) {
		return nil, fmt.Errorf("invalid entry header: version %d, %d units", v, n)
	}

	units := make([][]byte, 0, n)
	for range n {
		units = append(units, r.bytes())
	}
	if r.end() != nil {
		return nil, fmt.Errorf("malformed entry with %d units", n)
	}
	return units, nil
}

// CheckHostName fails with CodeInvalid, at field, unless name can be that of a host.
func CheckHostName(field, name string) error { return checkName(field, name, maxHostName) }

// checkName validates a name that may be used as a key, file name or host name.
func checkName(field, name string, limit int) error {
	if len(name) > limit || !isName(name) {
		return model.Errorf(model.CodeInvalid, "invalid name %.80q: use 1 to %d letters, digits, '-', '_' or '.', "+
			"starting and ending with a letter or digit", name, limit).At(field)
	}
	return nil
}

func isName(name string) bool {
	for i, c := range []byte(name) {
		alphanumeric := (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9')
		separator := c == '-' || c == '_' || c == '.'
		atEdge := i == 0 || i == len(name)-1
		if !alphanumeric && (atEdge || !separator) {
			return false
		}
	}
	return name != ""
}

// expectRevision checks a row's revision (0 if it does not exist) against the expected one (nil matches any).
func expectRevision(what string, expect *uint64, have uint64) error {
	switch {
	case expect == nil || *expect == have:
		return nil
	case *expect == 0:
		return model.Errorf(model.CodeConflict, "%s already exists", what).At("revision")
	case have == 0:
		return model.Errorf(model.CodeNotFound, "%s does not exist", what)
	}
	return model.Errorf(model.CodeConflict, "%s was modified concurrently: revision %d, not %d", what, have, *expect).
		At("revision").WithHint("read it again and retry the change")
}

// AdmitUnit returns the feature level of a unit. It fails if the unit is too large, or from a newer version.
func AdmitUnit(unit []byte) (level int, err error) {
	if len(unit) > maxUnit {
		return 0, model.Errorf(model.CodeInvalid, "change of %d bytes exceeds the limit of %d", len(unit), maxUnit)
	}
	return levelOfUnit(unit)
}

// IsUrgent reports whether a unit may be part of a failover, where each step waits for the previous one.
func IsUrgent(unit []byte) bool {
	r := wireReader{data: unit}
	_ = r.byte()    // version
	_ = r.varint()  // time
	_ = r.uvarint() // number of commands
	switch string(r.bytes()) {
	case "setting.put", "events.record", "host.put":
		return false
	default:
		return true
	}
}
