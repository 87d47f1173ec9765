package apply

import (
	"context"
	"time"

	"github.com/highwater/highwater/client"
	"github.com/highwater/highwater/cmd/highwater/internal/setup"
	"github.com/highwater/highwater/cmd/highwater/internal/survey"
)

// nodeAPI is the HTTP API of the nodes at some URLs.
type nodeAPI interface {
	// ask returns a view for each URL, in order.
	ask(ctx context.Context, access setup.Access, urls []string) ([]survey.View, error)
	// health and remove use the newest API key, and try the URLs in order.
	health(ctx context.Context, access setup.Access, urls []string) (survey.Health, error)
	remove(ctx context.Context, access setup.Access, urls []string, id string) error
}

// httpAPI is the nodeAPI of real nodes.
type httpAPI struct{}

func (httpAPI) ask(ctx context.Context, access setup.Access, urls []string) ([]survey.View, error) {
	return setup.AskNodes(ctx, access, urls)
}

func (httpAPI) health(ctx context.Context, access setup.Access, urls []string) (survey.Health, error) {
	c, config, err := newClient(access, urls)
	if err != nil {
		return survey.Health{}, err
	}
	defer c.Close()
	return survey.Endpoints{URLs: urls, Config: func() (client.Config, error) { return config, nil }}.CheckCluster(ctx, c)
}

func (httpAPI) remove(ctx context.Context, access setup.Access, urls []string, id string) error {
	c, _, err := newClient(access, urls)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.RemoveNode(ctx, id)
}

func newClient(access setup.Access, urls []string) (*client.Client, client.Config, error) {
	tls, err := access.LoadTLS()
	if err != nil {
		return nil, client.Config{}, err
	}
	config := client.Config{Endpoints: urls, APIKey: access.APIKeys[0], TLS: tls, RetryFor: 2 * time.Second}
	c, err := client.New(config)
	return c, config, err
}
