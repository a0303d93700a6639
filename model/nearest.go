package model

import "strings"

// Nearest returns the candidate most similar to name, for "did you mean" hints. It ignores case. It returns
// "" if name is longer than 64 bytes or every candidate differs in more than a third of its characters.
func Nearest(name string, candidates []string) string {
	if len(name) > 64 {
		return ""
	}

	best := ""
	distance := max(1, len(name)/3) + 1
	for _, candidate := range candidates {
		if d := editDistance(strings.ToLower(name), strings.ToLower(candidate)); d < distance {
			best = candidate
			distance = d
		}
	}
	return best
}

// editDistance returns the optimal string alignment distance (restricted Damerau-Levenshtein) of a and b.
func editDistance(a, b string) int {
	rows := make([][]int, len(a)+1)
	for i := range rows {
		rows[i] = make([]int, len(b)+1)
		rows[i][0] = i
	}
	for j := range len(b) + 1 {
		rows[0][j] = j
	}

	for i := 1; i <= len(a); i++ {
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			rows[i][j] = min(rows[i-1][j]+1, rows[i][j-1]+1, rows[i-1][j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				rows[i][j] = min(rows[i][j], rows[i-2][j-2]+1)
			}
		}
	}
	return rows[len(a)][len(b)]
}

// Suggest replaces the hint if one of candidates resembles the unknown name. It returns e.
func (e *Error) Suggest(name string, candidates []string) *Error {
	if near := Nearest(name, candidates); near != "" {
		return e.WithHint("did you mean %s?", near)
	}
	return e
}
