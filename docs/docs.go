// Package docs embeds the documentation, so that the binary can show it; see package manual.
package docs

import "embed"

// Pages holds the Markdown files, without their images.
//
//go:embed *.md */*.md
var Pages embed.FS
