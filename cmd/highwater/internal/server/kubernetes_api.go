package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/textfile"
)

const kubernetesTimeout = 10 * time.Second

// kubernetesAPI is the API server, as the pod's service account sees it.
type kubernetesAPI struct {
	url, namespace, token string
	client                *http.Client
}

// newKubernetesAPI returns a client of the API server at url. credentials is the directory with the service account's
// files. Do not keep the client for long: it reads the account's token only once, and the kubelet rotates that token.
func newKubernetesAPI(url, credentials string) (*kubernetesAPI, error) {
	namespace, errNamespace := textfile.Read(filepath.Join(credentials, "namespace"))
	token, errToken := textfile.Read(filepath.Join(credentials, "token"))
	roots, errRoots := textfile.CertPool(filepath.Join(credentials, "ca.crt"))
	if err := errors.Join(errNamespace, errToken, errRoots); err != nil {
		return nil, err
	}
	return &kubernetesAPI{
		url: strings.TrimSuffix(url, "/"), namespace: textfile.CleanSetting(string(namespace)), token: textfile.CleanSetting(string(token)),
		client: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}, Timeout: kubernetesTimeout},
	}, nil
}

// kubernetesObject is a response of the API server. It has only an error's message, and the fields that are needed to
// write the ConfigMap with HIGHWATER_FORMED.
type kubernetesObject struct {
	Message  string `json:"message"`
	Metadata struct {
		UID string `json:"uid"`
	} `json:"metadata"`
	Spec struct {
		Selector struct {
			MatchLabels map[string]string `json:"matchLabels"`
		} `json:"selector"`
	} `json:"spec"`
}

// call sends a request for an object in the pod's namespace, and returns the object in the response.
func (k *kubernetesAPI) call(ctx context.Context, method, group, object string, body []byte) (got kubernetesObject, _ error) {
	url := fmt.Sprintf("%s/%s/namespaces/%s/%s", k.url, group, k.namespace, object)
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return got, err
	}
	request.Header.Set("Authorization", "Bearer "+k.token)
	request.Header.Set("Content-Type", "application/apply-patch+yaml")
	response, err := k.client.Do(request)
	if err != nil {
		return got, err
	}
	defer response.Body.Close()
	err = json.UnmarshalRead(io.LimitReader(response.Body, 4<<20), &got)
	if response.StatusCode/100 != 2 {
		return got, fmt.Errorf("%s %s: %s: %s", method, object, response.Status, got.Message)
	}
	return got, err
}
