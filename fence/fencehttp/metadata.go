package fencehttp

import (
	"net/http"
	"strings"
)

const metadataPrefix = "X-Amz-Meta-"

// metadataWriter sends the names of an object's metadata in lower case, as S3 does. net/http capitalizes them, and boto3
// would then give the application other keys than without the proxy. ReverseProxy would undo this in ModifyResponse.
type metadataWriter struct{ http.ResponseWriter }

// Unwrap supports http.ResponseController.
func (w metadataWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w metadataWriter) WriteHeader(status int) {
	header := w.Header()
	for name, values := range header {
		if strings.HasPrefix(name, metadataPrefix) {
			delete(header, name)
			header[strings.ToLower(name)] = values
		}
	}
	w.ResponseWriter.WriteHeader(status)
}
