package instance

import (
	"fmt"
	"strings"

	"github.com/pgctl/pgctl/node/model"
)

// compareSorting warns, when this instance has begun to lead, of databases whose text its host sorts in another way than the
// one where their indexes were made: rows seem to be missing there, and what is unique may come twice.
func (s *localServer) compareSorting(epoch model.Epoch) {
	s.mu.Lock()
	names := s.missorted
	s.mu.Unlock()
	if len(names) > 0 && s.tended.sorted != epoch {
		s.tended.sorted = epoch
		s.note(model.SeverityError, "data.sorting", "the system library of %s sorts text in another way than the one with which the indexes of %s were made: "+
			"in each of these databases run REINDEX DATABASE, then ALTER DATABASE ... REFRESH COLLATION VERSION; or let an instance lead whose host has the former library",
			s.self.Host, strings.Join(names, ", "))
	}
}

// note records an event about this instance.
func (s *localServer) note(severity model.Severity, kind, format string, args ...any) {
	s.deps.RecordEvent(model.Event{
		Severity: severity, Cluster: s.self.Cluster, Instance: s.self.Name, Host: s.self.Host, Kind: kind,
		Message: fmt.Sprintf(format, args...),
	})
}

// complain records an error as an event, once until it changes.
func (s *localServer) complain(kind string, err error) error {
	if text := kind + err.Error(); text != s.tended.reported {
		s.tended.reported = text
		s.note(model.SeverityWarning, kind, "%v", err)
	}
	return err
}
