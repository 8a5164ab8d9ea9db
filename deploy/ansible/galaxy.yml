namespace: murder
name: cluster
version: 0.7.0
description: Builds and patches a murder mail site with Cyrus backends
readme: README.md
authors: [the murder maintainers]
tags: [infrastructure, linux]
