package host

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"regexp"

	"github.com/pgctl/pgctl/model"
)

// localeGenPath lists the locales that Debian generates again whenever the package locales is upgraded.
const localeGenPath = "/etc/locale.gen"

var defaultLocaleLine = regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(model.DefaultLocale) + `\s`)

// installLocale installs model.DefaultLocale. It does not run locale-gen, which first removes all locales, including
// those that running instances use.
func installLocale(ctx context.Context) error {
	if _, packager := distribution(); packager == Dnf {
		return run(ctx, "dnf", "install", "-y", "glibc-langpack-en")
	}

	if !exists("/usr/share/i18n/locales/en_US") {
		if err := aptInstall(ctx, "locales"); err != nil {
			return err
		}
	}

	text, err := os.ReadFile(localeGenPath)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !defaultLocaleLine.Match(text) {
		text = append(text, "\n"+model.DefaultLocale+" UTF-8\n"...)
		if err := writeFile(&File{Path: localeGenPath, Mode: 0o644, Text: text}); err != nil {
			return err
		}
	}
	return run(ctx, "localedef", "-i", "en_US", "-f", "UTF-8", model.DefaultLocale)
}
