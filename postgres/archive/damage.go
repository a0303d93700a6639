package archive

import (
	"fmt"

	"github.com/pgctl/pgctl/model"
)

// DamageError means that a file of a Store has the wrong content. It has model.CodeRefused and model.ErrDamaged.
type DamageError struct {
	File string // its name in the Store
	// Detail says what is wrong. It is only text, so that a decoder's io.EOF cannot pass for the end of the data.
	Detail string
}

// Damaged returns a DamageError. detail is a string or an error.
func Damaged(file string, detail any) error { return DamageError{file, fmt.Sprint(detail)} }

// Error begins with the name of the file.
func (e DamageError) Error() string { return e.Unwrap().Error() }

// Unwrap returns the model.Error with the code and the reason.
func (e DamageError) Unwrap() error {
	return model.Errorf(model.CodeRefused, "%s is damaged: %s", e.File, e.Detail).WithReasons(model.ErrDamaged)
}

// DamagedFiles returns the files of all DamageErrors that err wraps or joins. err may be nil.
func DamagedFiles(err error) (names []string) {
	switch err := err.(type) {
	case DamageError:
		return []string{err.File}
	case interface{ Unwrap() error }:
		return DamagedFiles(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, cause := range err.Unwrap() {
			names = append(names, DamagedFiles(cause)...)
		}
	}
	return names
}
