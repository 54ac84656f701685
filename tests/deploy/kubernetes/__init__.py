"""Runs the Helm chart on a real Kubernetes control plane, without a container engine.

Real: etcd, kube-apiserver with Pod Security "restricted", kube-controller-manager, kube-scheduler, kubectl and helm.
Simulated: the kubelets, the image, cluster DNS, Service proxies, zonal volumes, and `kubectl exec`.
Not enforced: resource limits, seccomp and NetworkPolicy.
"""
