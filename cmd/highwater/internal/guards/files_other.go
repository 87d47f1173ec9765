//go:build !unix

package guards

import "github.com/highwater/highwater/internal/platform"

var filesKind = kind{unsupported: platform.Unsupported("the file guard")}
