package harness

import (
	"regexp"
	"strconv"
	"time"

	"github.com/pgctl/pgctl/model"
)

// QueryLogParameters are entries of a YAML flow mapping with which PostgreSQL writes the log that CountQueries reads.
// pgctl's sessions turn log_statement off, but none of these.
const QueryLogParameters = `log_duration: "on", log_replication_commands: "on", log_connections: "on", ` +
	`log_line_prefix: "%n <%u|%a|%i> "`

// QueryCount is what pgctl has asked of PostgreSQL.
type QueryCount struct {
	Queries   int // SQL and replication commands of the daemons
	Receivers int // commands of PostgreSQL's own WAL receivers
	Logins    int
	Reloads   int
}

var queryLogLine = regexp.MustCompile(`(?m)^(\d+)\.(\d{3}) <(.*?)\|(.*?)\|(.*?)> LOG:  ` +
	`(duration|received replication command|(?:replication )?connection authorized|received SIGHUP)`)

// CountQueries counts the entries of PostgreSQL logs between two times, except those of the role client.
func CountQueries(logs, client string, from, to time.Time) (count QueryCount) {
	for _, m := range queryLogLine.FindAllStringSubmatch(logs, -1) {
		at, _ := strconv.ParseInt(m[1]+m[2], 10, 64) // digits
		role := m[3]
		_, _, isReceiver := model.ParseMemberName(m[4])
		tag := m[5]
		if at < from.UnixMilli() || at >= to.UnixMilli() || role == client || tag == "PARSE" || tag == "BIND" {
			continue
		}

		switch m[6] {
		case "duration", "received replication command":
			if isReceiver {
				count.Receivers++
			} else {
				count.Queries++
			}
		case "received SIGHUP":
			count.Reloads++
		default:
			count.Logins++
		}
	}
	return count
}
