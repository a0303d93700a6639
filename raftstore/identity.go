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
	"github.com/pgctl/pgctl/node/model"
)

// ErrExcluded is in the chain of errors of a server whose group goes on without it: Leave puts its folder aside, and
// the daemon goes on as an agent.
var ErrExcluded = errors.New("the group goes on without this server")

// identity is what a server's folder says about itself. Both parts keep what was promised from being forgotten:
// whoever lost its folder comes back with another incarnation, which is another server to the group; and a group that
// was made anew out of what a loss had left is of a later generation, so that the lost ones cannot go on as the older.
type identity struct {
	Incarnation string `json:"incarnation"` // part of the id and of the address that Raft knows; "": a folder of before there were any
	Generation  uint64 `json:"generation"`
	Invited     bool   `json:"invited,omitempty"` // it joins a group that is there, and never makes one
	Recover     bool   `json:"recover,omitempty"` // the next start makes a new group of this server alone
}

const identityFile = "identity.json"

// marked is a server's name or address as Raft knows it.
func (i identity) marked(nameOrAddress string) string {
	if i.Incarnation == "" {
		return nameOrAddress
	}
	return nameOrAddress + "/" + i.Incarnation
}

func (i identity) save(dir string) error {
	text, err := json.Marshal(i)
	if err == nil {
		err = writeDurably(filepath.Join(dir, identityFile), text)
	}
	return err
}

// Serves says whether a folder is a server's.
func Serves(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, versionFile))
	_, unborn := os.Stat(filepath.Join(dir, identityFile))
	return err == nil || unborn == nil
}

// Prepare makes the folder of a server that is to join the group, and returns its incarnation. One that was prepared
// and has not joined yet is used again. known is the file of Config.Known.
func Prepare(dir, known string) (incarnation string, err error) {
	n, err := openNewest(known)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", model.Errorf(model.CodeUnavailable, "the data folder cannot be made: %v", err)
	}
	i, err := identify(dir, n.get())
	if err == nil && !i.Invited {
		i.Invited = true
		err = i.save(dir)
	}
	return i.Incarnation, err
}

// HasLeft says whether a server's part of the state was ever put aside: then this host belongs to a group.
func HasLeft(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, "left-1"))
	return err == nil
}

// Leave puts what a server's folder holds aside, into a folder below it, which may be a disk of its own: it is kept, and
// never used again. Who the server was goes last, so that it is no server only when everything is put aside.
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
		if err := os.Rename(filepath.Join(dir, name), filepath.Join(aside, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
	}
	return aside, durable.SyncDirs(aside, dir) // the key without which no server starts is removed next, perhaps from another disk
}

// OrderRecovery has the next Open of a folder make a new group of this server alone, out of its state.
func OrderRecovery(dir string) error {
	i, err := identify(dir, 0)
	if err != nil {
		return err
	}
	i.Recover = true
	return i.save(dir)
}

// identify reads who the server of a folder is; a new folder's gets an incarnation.
func identify(dir string, generation uint64) (i identity, err error) {
	text, err := os.ReadFile(filepath.Join(dir, identityFile))
	switch {
	case err == nil:
		err = json.Unmarshal(text, &i)
	case !errors.Is(err, fs.ErrNotExist):
	case Serves(dir):
		return i, nil
	default:
		i = identity{Incarnation: strings.ToLower(rand.Text()[:8]), Generation: generation}
		err = i.save(dir)
	}
	if err != nil {
		return i, model.Errorf(model.CodeUnavailable, "who the server in %s is cannot be read or written: %v", dir, err)
	}
	return i, nil
}

// newest is the latest generation of the group that this host has heard of. It outlasts the daemon, so that an older
// one is not believed later.
type newest struct {
	path string // "": memory only
	mu   sync.Mutex
	of   uint64
}

func openNewest(path string) (*newest, error) {
	n := &newest{path: path}
	if path == "" {
		return n, nil
	}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return n, nil
	}
	if err == nil {
		n.of, err = strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	}
	if err != nil {
		return nil, model.Errorf(model.CodeUnavailable, "the generation of the group cannot be read: %v", err)
	}
	return n, nil
}

func (n *newest) get() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.of
}

// learn notes a generation, if it is a later one.
func (n *newest) learn(generation uint64) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if generation <= n.of {
		return nil
	}
	n.of = generation
	if n.path == "" {
		return nil
	}
	return writeDurably(n.path, fmt.Appendln(nil, generation))
}

// writeDurably puts a whole file in place, or leaves the old one.
func writeDurably(path string, text []byte) error {
	file, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := os.Rename(file.Name(), path); err != nil {
		return err
	}
	return durable.SyncDirs(filepath.Dir(path))
}

// info is a member of a configuration of Raft's.
func info(m raft.Server) ServerInfo {
	name, incarnation, _ := strings.Cut(string(m.ID), "/")
	return ServerInfo{Name: name, Incarnation: incarnation, Address: plain(m.Address), Voter: m.Suffrage == raft.Voter}
}

// member is the reverse of info.
func (m ServerInfo) member() raft.Server {
	i := identity{Incarnation: m.Incarnation}
	return raft.Server{ID: raft.ServerID(i.marked(m.Name)), Address: raft.ServerAddress(i.marked(m.Address))}
}

// plain is a server's address, host:port, without its incarnation.
func plain(a raft.ServerAddress) string {
	address, _, _ := strings.Cut(string(a), "/")
	return address
}
