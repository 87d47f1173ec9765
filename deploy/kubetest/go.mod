module github.com/highwater/highwater/deploy/kubetest

go 1.26.0
