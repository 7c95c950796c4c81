// Follows a link to a section of the manual that has moved. The server cannot, since browsers do not send the anchor.
"use strict";
{
  const follow = () => {
    const link = document.getElementById(location.hash.slice(1))?.querySelector(".moved > a");
    if (link) location.replace(link.href);
  };
  follow();
  addEventListener("hashchange", follow);
}
