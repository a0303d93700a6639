# nothing
---
