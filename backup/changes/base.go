package changes

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/pgctl/pgctl/postgres/pgdata"
)

// readFiles returns the content of those files of a base backup for which want returns true, by their paths.
type readFiles func(want func(path string) bool) (map[string][]byte, error)

// parsePath returns the relation whose main fork has a file, and the number of the file's first page.
func parsePath(name string) (id fileID, firstPage uint32, ok bool) {
	file, ok := pgdata.ParseRelationFile(name)
	return fileID{file.Database, file.FileNode}, uint32(file.FirstPage()), ok && file.IsMain()
}

// number returns 0 for anything but a decimal number of 32 bits.
func number(text string) uint32 {
	n, _ := strconv.ParseUint(text, 10, 32)
	return uint32(n)
}

// loadBase reads the catalogs from a base backup. Its pages may be torn or ahead of their time, but then the WAL of the
// backup has an image of them.
func (s *state) loadBase(read readFiles) error {
	all := map[string][]byte{}
	for known := 0; known < s.countFollowed(); { // one round, unless a catalog has been rewritten
		known = s.countFollowed()
		files, err := read(func(name string) bool {
			file, _, isRelation := parsePath(name)
			_, have := all[name]
			isCatalog := isRelation && s.Names.follows(file.Node)
			return !have && (isCatalog || path.Base(name) == "pg_filenode.map" || strings.HasPrefix(name, "pg_xact/"))
		})
		if err != nil {
			return err
		}

		for name, content := range files {
			s.Names.loadFile(name, content)
		}
		maps.Copy(all, files)
	}

	if s.Names.PersistenceAt == 0 {
		return errors.New("the backup's pg_class has an unknown layout; upgrade pgctl")
	}

	for file, pages := range s.Names.Files {
		for block, p := range pages {
			for offset, t := range p {
				s.settle(all, place{file, block, offset}, t)
			}
		}
	}
	return nil
}

func (s *state) countFollowed() (n int) {
	for node := range s.Names.Catalogs {
		if s.Names.follows(node) {
			n++
		}
	}
	return n
}

func (c *catalogs) loadFile(name string, content []byte) {
	if path.Base(name) == "pg_filenode.map" && len(content) >= 8 { // RelMapFile, in utils/cache/relmapper.c
		for n := 0; n < int(u32(content, 4)) && 16+8*n <= len(content); n++ {
			c.Catalogs[u32(content, 12+8*n)] = u32(content, 8+8*n)
		}
	}

	file, block, isRelation := parsePath(name)
	if !isRelation {
		return
	}
	for image := range slices.Chunk(content[:len(content)-len(content)%pgdata.PageSize], pgdata.PageSize) {
		c.putPage(file, block, image)
		if c.Catalogs[file.Node] == pgClass {
			c.noteRewrites(image)
			for _, t := range c.page(file, block) {
				if oid := t.Row.oid(); oid == pgNamespace || oid == pgInherits { // not in pg_filenode.map
					c.Catalogs[t.Row.fileNode()] = oid
				}
			}
		}
		block++
	}
}

// settle looks up the transactions of a tuple in pg_xact. One that has not committed may have begun before the backup,
// and end in the WAL after it.
func (s *state) settle(files map[string][]byte, at place, t tuple) {
	const ( // see access/clog.h
		perFile   = 32 * pgdata.PageSize * 4
		committed = 1
	)
	isOpen := func(xid uint32) bool {
		log := files[fmt.Sprintf("pg_xact/%04X", xid/perFile)]
		n := int(xid % perFile)
		if n/4 < len(log) && log[n/4]>>(n%4*2)&3 == committed {
			s.Names.Committed[xid] = true
		}
		return xid >= firstNormalXID && !s.Names.Committed[xid]
	}

	if isOpen(t.Xmin) {
		s.open(t.Xmin).Added[at] = t.Row
	}
	if isOpen(t.Xmax) {
		s.open(t.Xmax).Removed[at] = t.Row
	}
}
