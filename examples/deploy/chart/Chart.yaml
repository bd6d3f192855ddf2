apiVersion: v2
name: raftkv
description: A RaftKV cluster that repairs itself, and whose voters follow the number of replicas
version: 0.6.0
appVersion: 0.6.0
kubeVersion: ">=1.30.0-0"
