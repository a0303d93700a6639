age-encryption.org/v1
-> X25519 2j9pM0dXZ8Ji9qI1MdAGvG0UVCKZj1tSVKT284R6SVs
e85x2bpFZ74uE0R9RiHoWgb7KbvamoX1fjn6aj8IIuo
-> pgctl-origin
8xVcWd7wH/vTekt8Gbl+zVaOMZ46ORSZCLZX7sdE9PE
--- g52UEHF1bnMtad+i7g4YvbkPQFaiDy4KmI3NGtV+V3Y
Þ׀kּ™₪Q!uׁֳּפכÚ1>×„WÝ׀„•µ‘³‰¼96fh>מײףX