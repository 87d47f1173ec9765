//go:build !unix

package guards

import (
	"github.com/highwater/highwater/fence"
	"github.com/highwater/highwater/internal/platform"
)

var filesKind = kind{unsupported: platform.Unsupported("the file guard")}

func filesSealer(string) (fence.SealFunc, error) { return nil, filesKind.unsupported }
