package api

import "github.com/pgctl/pgctl/model"

// Answers are those of many clusters to one question.
type Answers[T any] struct {
	Answers    []T          `json:"answers" output:"items"` // by the names of their clusters
	Unanswered []Unanswered `json:"unanswered,omitempty"`
	Stopped    []string     `json:"stopped,omitempty"` // the clusters that were not asked

	shortfalls []model.Shortfall
}

// Unanswered is a cluster that has not answered a question.
type Unanswered struct {
	Cluster string `json:"cluster"`
	Reason  string `json:"reason"`
}

// Add records the answer of a cluster or, if err is not nil, that it has none.
func (a *Answers[T]) Add(cluster string, answer T, err error) {
	if err != nil {
		a.Unanswered = append(a.Unanswered, Unanswered{Cluster: cluster, Reason: model.Message(err)})
		a.shortfalls = append(a.shortfalls,
			model.Shortf(model.ShortUnknown, "%s did not answer: %s", cluster, model.Message(err)))
		return
	}

	a.Answers = append(a.Answers, answer)
	if result, ok := any(answer).(model.Result); ok {
		for _, s := range result.Shortfalls() {
			s.Message = cluster + ": " + s.Message
			a.shortfalls = append(a.shortfalls, s)
		}
	}
}

// Shortfalls implements model.Result.
func (a Answers[T]) Shortfalls() []model.Shortfall { return a.shortfalls }
