module github.com/highwater/highwater/deploy/kubetest

go 1.26.0

require github.com/highwater/highwater v0.0.0

replace github.com/highwater/highwater => ../..
