package health

import (
	"regexp"
	"strings"
)

var plainWord = regexp.MustCompile(`^[\w./:=-]+$`)

// Command returns the api.Problem.Command that runs pgctl with args, which may be any text.
func Command(args ...string) string {
	words := []string{"pgctl"}
	for _, arg := range args {
		switch {
		case plainWord.MatchString(arg):
			words = append(words, arg)
		case !strings.ContainsAny(arg, "\"$`\\!"): // keeps the constants of SQL readable
			words = append(words, `"`+arg+`"`)
		default:
			words = append(words, "'"+strings.ReplaceAll(arg, "'", `'\''`)+"'")
		}
	}
	return strings.Join(words, " ")
}
