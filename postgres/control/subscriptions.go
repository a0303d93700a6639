package control

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgctl/pgctl/system/userfs"
)

const subscriptionPrefix = "subscription-"

// SubscriptionFiles returns the password file and the CA file of the subscription with a slot. The paths are relative
// to the data directory, so they are valid on every instance, and lie outside it, so no copy of the data can log in.
func SubscriptionFiles(slot string) (passfile, ca string) {
	return "../" + subscriptionPrefix + slot + ".pgpass", "../" + subscriptionPrefix + slot + ".crt"
}

// WriteSubscriptionFiles writes the files that SubscriptionFiles names. libpq reads them for every connection.
func (h *Handle) WriteSubscriptionFiles(slot, password string, ca []byte) error {
	passfile, caFile := SubscriptionFiles(slot)
	line := "*:*:*:*:" + strings.NewReplacer(`\`, `\\`, `:`, `\:`).Replace(password) + "\n"
	err := h.provide(filepath.Join(h.PGData(), passfile), []byte(line))
	if err == nil && len(ca) > 0 {
		err = h.provide(filepath.Join(h.PGData(), caFile), ca)
	}
	return err
}

// PruneSubscriptionFiles removes the files of all but the given slots.
func (h *Handle) PruneSubscriptionFiles(slots []string) error {
	entries, err := userfs.Own.ReadDir(h.Dir())
	for _, entry := range entries {
		rest, own := strings.CutPrefix(entry.Name(), subscriptionPrefix)
		if slot, _, _ := strings.Cut(rest, "."); own && !slices.Contains(slots, slot) {
			err = errors.Join(err, userfs.Own.Remove(filepath.Join(h.Dir(), entry.Name())))
		}
	}
	return err
}
