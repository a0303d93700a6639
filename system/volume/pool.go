package volume

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/pgctl/pgctl/internal/lazyregexp"
	"github.com/pgctl/pgctl/model"
)

// Type is the way in which a pool provides space.
type Type string

// Types of pools.
const (
	Directory Type = ""     // a subdirectory per instance, without a limit
	Loop      Type = "loop" // a preallocated file per volume
	LVM       Type = "lvm"  // a logical volume per volume
)

// Pool is the configuration of a storage pool. In YAML and TOML, a string stands for a Directory pool with that path.
type Pool struct {
	Type        Type   `json:"type,omitempty" toml:"type,omitempty"`
	Path        string `json:"path,omitempty" toml:"path,omitempty"`                // unless Type is LVM
	VolumeGroup string `json:"volumeGroup,omitempty" toml:"volume_group,omitempty"` // if Type is LVM
}

// Enforces reports whether the pool gives each instance a volume of limited size.
func (p Pool) Enforces() bool { return p.Type != Directory }

// UnmarshalJSON accepts a path or an object, and rejects unknown keys.
func (p *Pool) UnmarshalJSON(text []byte) error {
	*p = Pool{}
	if json.Unmarshal(text, &p.Path) == nil {
		return nil
	}

	type plain Pool
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	return decoder.Decode((*plain)(p))
}

// UnmarshalTOML accepts a path or a table, and rejects unknown keys.
func (p *Pool) UnmarshalTOML(value any) error {
	*p = Pool{}
	table, ok := value.(map[string]any)
	if !ok {
		table = map[string]any{"path": value}
	}

	fields := map[string]*string{"type": (*string)(&p.Type), "path": &p.Path, "volume_group": &p.VolumeGroup}
	for key, value := range table {
		if fields[key] == nil {
			return fmt.Errorf("unknown key %s; a pool has type, path and volume_group", key)
		}
		*fields[key], ok = value.(string)
		if !ok {
			return fmt.Errorf("the %s of a pool must be a string", key)
		}
	}
	return nil
}

// groupPattern matches the names that lvm(8) allows for volume groups.
var groupPattern = lazyregexp.New(`^[A-Za-z0-9+_][A-Za-z0-9+_.-]{0,126}$`)

// Check returns an error that says why p is not a valid pool of the given name, or nil.
func (p Pool) Check(name string) error {
	switch {
	case !model.PoolPattern.MatchString(name):
		return fmt.Errorf("invalid pool name %q: use 1 to 63 of a-z, 0-9, . and -", name)
	case p.Type != Directory && p.Type != Loop && p.Type != LVM:
		return fmt.Errorf("unknown type %q: use loop or lvm, or omit it for a plain directory", p.Type)
	case p.Type == LVM && p.Path != "":
		return errors.New("a pool of type lvm has no path")
	case p.Type == LVM && !groupPattern.MatchString(p.VolumeGroup):
		return fmt.Errorf("%q is not the name of a volume group", p.VolumeGroup)
	case p.Type != LVM && p.VolumeGroup != "":
		return errors.New("a volume group needs the type lvm")
	case p.Type != LVM && (!filepath.IsAbs(p.Path) || filepath.Clean(p.Path) != p.Path || p.Path == "/"):
		return fmt.Errorf("%q is not an absolute directory path", p.Path)
	}
	return nil
}
