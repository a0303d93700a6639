# This workflow has passed actionlint, but has never run on GitHub.
name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    uses: ./.github/workflows/debian.yml
    with:
      command: .ci/run
      minutes: 90
