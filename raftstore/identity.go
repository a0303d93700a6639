package raftstore

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/pgctl/pgctl/internal/durable"
	"github.com/pgctl/pgctl/model"
)

// ErrExcluded means that this server is no longer a member of the Raft group. The daemon must call Leave and
// continue as an agent.
var ErrExcluded = errors.New("this server is no longer a member of the Raft group")

// identity is a server's persistent identity. A host that loses its store directory returns with a new
// incarnation, and hence as a different Raft member that is not credited with the old one's votes or log. A
// recovered group has a later generation, which fences off the servers of the old group.
type identity struct {
	Incarnation string `json:"incarnation"` // suffix of the Raft server ID and address, unless empty
	Generation  uint64 `json:"generation"`
	Invited     bool   `json:"invited,omitempty"` // joins an existing group and never bootstraps one
	Recover     bool   `json:"recover,omitempty"` // the next start recovers a single-server group

	// These are set when a leader lacks entries that this server has committed; see startOver.
	KeepUpTo   uint64 `json:"keepUpTo,omitempty"`   // the next start keeps the state at this index, and clears the log
	RejoinTerm uint64 `json:"rejoinTerm,omitempty"` // of that leader; a candidate without an entry of it gets no vote
}

const identityFile = "identity.json"

// qualify appends the incarnation to a name or address, as used in the Raft configuration.
func (i identity) qualify(nameOrAddress string) string {
	if i.Incarnation == "" {
		return nameOrAddress
	}
	return nameOrAddress + "/" + i.Incarnation
}

func (i identity) save(dir string) error {
	text, err := json.Marshal(i)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, identityFile), text)
}

// IsServerDir reports whether dir holds a server's store or has been prepared for one.
func IsServerDir(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, versionFile))
	_, identityErr := os.Stat(filepath.Join(dir, identityFile))
	return err == nil || identityErr == nil
}

// PrepareJoin initializes dir for a server that will join an existing group and returns its incarnation. It
// is idempotent. See Config for generationFile. It fails with CodeUnavailable if dir, its identity or generationFile
// cannot be read or created, and with the file system's error if the identity cannot be updated.
func PrepareJoin(dir, generationFile string) (incarnation string, err error) {
	n, err := openGenerationStore(generationFile)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", model.Errorf(model.CodeUnavailable, "cannot create the store directory: %w", err)
	}

	i, err := loadIdentity(dir, n.get())
	if err != nil || i.Invited {
		return i.Incarnation, err
	}
	i.Invited = true
	return i.Incarnation, i.save(dir)
}

// HasLeft reports whether Leave was ever called on dir. If so, a group exists and this host must not
// bootstrap one.
func HasLeft(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, "left-1"))
	return err == nil
}

// Leave moves the contents of dir into a new subdirectory, left-N, and returns its path. The files are never
// used again. A subdirectory is used because dir may be a mount point. The identity is moved last, so that
// IsServerDir stays true if Leave is interrupted. It fails with the file system's error, and may then be repeated.
func Leave(dir string) (aside string, err error) {
	for n := 1; ; n++ {
		aside = filepath.Join(dir, fmt.Sprint("left-", n))
		if err = os.Mkdir(aside, 0o700); !errors.Is(err, fs.ErrExist) {
			break
		}
	}
	entries, readErr := os.ReadDir(dir)
	if err := errors.Join(err, readErr); err != nil {
		return "", err
	}

	names := []string{}
	for _, e := range entries {
		if name := e.Name(); !strings.HasPrefix(name, "left-") && name != versionFile && name != identityFile {
			names = append(names, name)
		}
	}
	for _, name := range append(names, versionFile, identityFile) {
		err := os.Rename(filepath.Join(dir, name), filepath.Join(aside, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
	}

	// The caller next removes the secret key, possibly from another disk. If a power loss undid only the renames,
	// the host would be a server without a key and could not start.
	return aside, durable.SyncDirs(aside, dir)
}

// RequestRecovery makes the next Open of dir form a new single-server group from the state stored there. It fails with
// CodeUnavailable if the identity in dir cannot be read or created, and with the file system's error if it cannot be
// updated.
func RequestRecovery(dir string) error {
	i, err := loadIdentity(dir, 0)
	if err != nil {
		return err
	}
	i.Recover = true
	return i.save(dir)
}

// loadIdentity reads the identity in dir, creating one if the directory is new.
func loadIdentity(dir string, generation uint64) (i identity, err error) {
	text, err := os.ReadFile(filepath.Join(dir, identityFile))
	switch {
	case err == nil:
		err = json.Unmarshal(text, &i)
	case !errors.Is(err, fs.ErrNotExist):
	case IsServerDir(dir):
		return i, nil
	default:
		i = identity{Incarnation: strings.ToLower(rand.Text()[:8]), Generation: generation}
		err = i.save(dir)
	}
	if err != nil {
		return i, model.Errorf(model.CodeUnavailable, "cannot read or write the server identity in %s: %w", dir, err)
	}
	return i, nil
}

// generationStore holds the latest group generation that this host has seen. It is persisted so that a
// restarted daemon does not trust a superseded group.
type generationStore struct {
	path       string // "": memory only
	mu         sync.Mutex
	generation uint64
}

func openGenerationStore(path string) (*generationStore, error) {
	n := &generationStore{path: path}
	if path == "" {
		return n, nil
	}

	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return n, nil
	}
	if err == nil {
		n.generation, err = strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	}
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "cannot read the Raft group generation: %w", err)
	}
	return n, nil
}

func (n *generationStore) get() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.generation
}

// advance records generation if it is later than the current one.
func (n *generationStore) advance(generation uint64) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if generation <= n.generation {
		return nil
	}

	n.generation = generation
	if n.path == "" {
		return nil
	}
	return durable.WriteFile(n.path, fmt.Appendln(nil, generation))
}

// newServerInfo converts a member of the Raft configuration.
func newServerInfo(m raft.Server) ServerInfo {
	name, incarnation, _ := strings.Cut(string(m.ID), "/")
	return ServerInfo{
		Name: name, Incarnation: incarnation, Address: hostPort(m.Address), Voter: m.Suffrage == raft.Voter,
	}
}

// raftServer returns the ID and address of m in the Raft configuration.
func (m ServerInfo) raftServer() raft.Server {
	i := identity{Incarnation: m.Incarnation}
	return raft.Server{ID: raft.ServerID(i.qualify(m.Name)), Address: raft.ServerAddress(i.qualify(m.Address))}
}

// hostPort strips the incarnation from a Raft address.
func hostPort(a raft.ServerAddress) string {
	address, _, _ := strings.Cut(string(a), "/")
	return address
}

// LeftDirs returns the subdirectories of dir that [Leave] has completed.
func LeftDirs(dir string) (all []string) {
	identities, _ := filepath.Glob(filepath.Join(dir, "left-[1-9]*", identityFile)) // the pattern is valid
	for _, path := range identities {
		all = append(all, filepath.Dir(path))
	}
	return all
}
