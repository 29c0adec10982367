// Generated from ../web/src by `scripts/console build`.
var Ve,ea,td,In,os,Br,ta,Ir,na,ss,rs,oa,rr=Symbol.for("pv"),Ur={},Gr=[],nd=/^m(i|n|o|s|text|space)$/,ra=Array.isArray,ia=Gr.slice,Xn=Object.assign;function Zn(e){e&&e.parentNode&&e.remove()}function $r(e,t,o,r,i){var s={type:e,props:t,key:o,ref:r,__k:null,__:null,__b:0,__e:null,__c:null,constructor:rr,__v:i||++ea,__i:-1,__u:0};return!i&&Ve.vnode&&Ve.vnode(s),s}function v(e){return e.children}function Hr(e,t){this.props=e,this.context=t,this.__g=0}function eo(e,t){if(t!=null){for(var o;t<e.__k.length;t++)if((o=e.__k[t])&&o.__e)return o.__e;if(typeof e.type!=
"function"||e.props.__P)return null}return e.__&&eo(e.__,e.__i+1)}function is(e){(8&e.__g||(e.__g|=8,In.push(e),Br++))&&os==Ve.debounceRendering||((os=Ve.debounceRendering)||queueMicrotask)(sa)}function sa(){
try{for(var e,t,o,r,i,s,l,a=1;In.length;)if(Ve.__k&&Ve.__k(),In.length>a&&In.sort(ta),e=In.shift(),a=In.length,e&&8&e.__g&&(i=e.__P)&&(r=(t=e.__v).__e,s=[],l=[],(o=Xn({constructor:rr},t)).__v=t.__v+1,
Ve.vnode&&Ve.vnode(o),ls(i,o,t,e.__n,i.namespaceURI,32&t.__u?[r]:null,s,r||eo(t),32&t.__u,l),o.__v=t.__v,o.__.__k[o.__i]=o,ua(s,o,l),t.__=t.__e=null,o.__e!=r))for(;(o=o.__)&&o.__c&&!o.props.__P;)o.__e=
null,o.__k.some(function(c){return c&&(o.__e=c.__e)})}finally{(Br=In.length)&&(os||queueMicrotask)(sa)}}function la(e,t,o,r,i,s,l,a,c,p,d){var g,_,b,w,C,A,V,N=r.__k||Gr;for(ra(t)||(t=[t]),c=od(o,t,N,c,
A=t.length),g=0;g<A;g++)(b=o.__k[g])!=null&&(_=~b.__i&&N[b.__i]||Ur,b.__i=g,V=ls(e,b,_,i,s,l,a,c,p,d),w=b.__e,(_.ref!=b.ref||8&_.__u)&&(_.ref&&as(_.ref,null,b,_),b.ref&&d.push(b.ref,b.__c||w,b)),C=C||
w,!(4&b.__u)||b.__v&&c&&c==_.__e&&typeof b.type=="function"?typeof b.type=="function"&&V!==void 0?c=V:w&&(c=w.nextSibling):c=aa(b,c,e,!_.__v),_.__&&(_.__=_.__e=null),b.__u&=-21);return o.__e=C,c}function od(e,t,o,r,i){
var s,l,a,c,p,d,g,_,b,w=o.length,C=w,A=0,V=0,N=e.__k=Array(i);for(s=0;s<i;s++)(l=t[s])!=null&&typeof l!="boolean"&&typeof l!="function"?(typeof l!="object"||l.constructor===String?l=N[s]=$r(null,l):ra(
l)?l=N[s]=$r(v,{children:l}):l.constructor===rr&&l.__b?l=N[s]=$r(l.type,l.props,l.key,l.ref,l.__v):N[s]=l,c=s+A,l.__=e,l.__b=e.__b+1,a=null,~(p=l.__i=rd(l,o,c,C))&&(C--,(a=o[p])&&(a.__u|=2)),a&&a.__v?
(l.__u|=16,p==c-1?A--:p==c+1?A++:p!=c&&(p>c?A--:A++,V=1)):(~p||(i>w?A--:i<w&&A++),typeof l.type!="function"&&(l.__u|=4))):N[s]=null;if(V){for(d=[],g=[],s=0;s<i;s++)if((l=N[s])&&16&l.__u){for(A=0,_=d.length;A<
_;)d[b=A+_>>1]<l.__i?A=b+1:_=b;d[A]=l.__i,g[s]=A+1}for(A=d.length;s--;)g[s]&&(g[s]==A?A--:N[s].__u|=4)}if(C)for(s=0;s<w;s++)!(a=o[s])||2&a.__u||(a.__e==r&&(r=eo(a)),cs(a,a));return r}function aa(e,t,o,r){
var i,s,l,a,c;if(typeof e.type=="function"){if(e.props.__P)return t;if(i=e.__k)for(s=0;s<i.length;s++)(l=i[s])&&(l.__=e,t=aa(l,t,o,!1));return t}for(t&&!t.parentNode&&(t=eo(e))&&!t.parentNode&&(t=null),
a=e.__e,c=t;c&&c.nodeType==8;)c=c.nextSibling;for(a!=c&&(!r&&o.moveBefore&&a.parentNode?o.moveBefore(a,t):o.insertBefore(a,t||null)),t=a;(t=t&&t.nextSibling)&&t.nodeType==8&&!t.data.startsWith("$s");)
;return t}function rd(e,t,o,r){var i,s=e.key,l=e.type,a=t[o],c=a&&!(2&a.__u);if(a===null&&s==null||c&&s==a.key&&l==a.type)return o;if(r>(c?1:0)){for(i=o-1;i>=0;i--)if((a=t[i])&&!(2&a.__u)&&s==a.key&&l==a.type)return i;
for(i=o+1;i<t.length;i++)if((a=t[i])&&!(2&a.__u)&&s==a.key&&l==a.type)return i}return-1}function Xl(e,t,o){o==null&&(o=""),t[0]=="-"?e.setProperty(t,o):e[t]=o}function Or(e,t,o,r,i){var s,l;if(t=="sty\
le")if(typeof o=="string")e.style.cssText=o;else{if(typeof r=="string"&&(e.style.cssText=r=""),r)for(t in r)o&&t in o||Xl(e.style,t);if(o)for(t in o)r&&o[t]===r[t]||Xl(e.style,t,o[t])}else if(t[0]=="o"&&
t[1]=="n")typeof o!="function"&&(o=null),(e.__e||(e.__e={}))[t]=o,o&&typeof r=="function"||(l=rs[t]||(rs[t]=id(t)),(e.__a||(e.__a={}))[t]=ss,s=t!=(t=t.replace(na,"$1")),(t=t.slice(2))[0]<"a"&&(t=t.toLowerCase()),
o?e.addEventListener(t,l,s):e.removeEventListener(t,l,s));else{if(i=="http://www.w3.org/2000/svg")t=t.replace(/xlink(H|:h)/,"h").replace(/sName$/,"s");else if(t!="width"&&t!="height"&&t!="href"&&t!="l\
ist"&&t!="form"&&t!="tabIndex"&&t!="download"&&t!="rowSpan"&&t!="colSpan"&&t!="role"&&t!="popover"&&t in e)try{return void(e[t]=o??"")}catch{}if(typeof o=="function")return;o==null||o===!1&&t[4]!="-"?
e.removeAttribute(t):e.setAttribute(t,t=="popover"&&o==1?"":o)}}function id(e){return function(t){var o=this.__e;if(o){if(o=o[e],t[Ir]==null)t[Ir]=ss++;else if(t[Ir]<this.__a[e])return;return o(Ve.event?
Ve.event(t):t)}}}function ls(e,t,o,r,i,s,l,a,c,p){var d,g,_,b,w,C,A,V,N,E,T,Q,I,le,te,z,U,L,j=t.type;if(t.constructor!==rr)return null;128&o.__u&&(c=32&o.__u,d=o.__c.__z)&&(t.__u|=c,g=s=[],d.nodeType==
8?a=qr(d,s):s.push(d),a=s[0]||a),(d=Ve.__b)&&d(t);e:if(typeof j=="function"){_=l.length;try{if(V=t.props,N=(d=j.prototype)&&d.render,E=(d=j.contextType)&&r[d.__c],T=d?E?E.props.value:d.__:r,(b=o.__c)?
(t.__c=b,2&b.__g&&(b.__g|=1)):(N?t.__c=b=new j(V,T):(t.__c=b=new Hr(V,T),b.constructor=j,b.render=ld),E&&E.sub(b),b.state||(b.state={}),b.__n=r,b.__g|=8,b.__h=[],b.__k=[]),N&&(b.__s||(b.__s=b.state),j.
getDerivedStateFromProps&&(b.__s==b.state&&(b.__s=Xn({},b.__s)),Xn(b.__s,j.getDerivedStateFromProps(V,b.__s)))),w=b.props,C=b.state,b.__v=t,o.__c){if(V!==w&&N&&!j.getDerivedStateFromProps&&b.componentWillReceiveProps&&
b.componentWillReceiveProps(V,T),t.__v==o.__v&&!(8&b.__g)||!(4&b.__g)&&b.shouldComponentUpdate&&b.shouldComponentUpdate(V,b.__s,T)===!1){t.__v!=o.__v&&(b.props=V,b.state=b.__s,b.__g&=-9),t.__e=o.__e,t.
__k=o.__k,t.__k.some(function(O){O&&(O.__=t)}),Gr.push.apply(b.__h,b.__k),b.__k=[],b.__h.length&&l.push(b),a=eo(o);break e}b.componentWillUpdate&&b.componentWillUpdate(V,b.__s,T),N&&b.componentDidUpdate&&
b.__h.push(function(){b.componentDidUpdate(w,C,A)})}else N&&!j.getDerivedStateFromProps&&b.componentWillMount&&b.componentWillMount(),N&&b.componentDidMount&&b.__h.push(b.componentDidMount);b.context=
T,b.props=V,b.__P=e,b.__g&=-5,Q=Ve.__r,I=N?1:25;do b.__g&=-9,Q&&Q(t),d=b.render(b.props,b.state=b.__s,b.context);while(8&b.__g&&--I);N&&(Gr.push.apply(b.__h,b.__k),b.__k=[]),b.state=b.__s,b.getChildContext&&
(r=Xn({},r,b.getChildContext())),N&&o.__c&&b.getSnapshotBeforeUpdate&&(A=b.getSnapshotBeforeUpdate(w,C)),le=d&&d.type===v&&d.key==null?d.props.children:d,V.__P&&(d=a,i=(e=V.__P).namespaceURI,c=s=null,
o.props&&o.props.__P!=e&&(o.__k.some(function(O){O&&cs(O,O)}),o.__k=null),a=o.__k&&eo(o,0)),a=la(e,le,t,o,r,i,s,l,a,c,p),V.__P&&(t.__e=null,a=d),t.__u&=-161,g&&g.some(Zn),b.__h.length&&l.push(b),1&b.__g&&
(b.__g&=-4)}catch(O){if(l.length=_,t.__v=null,c||s)if(O&&O.then){if(t.__u|=128|c,s){for(~(U=s.indexOf(a||void 0))||(U=s.length);(L=s[U-1])&&L.nodeType==8;)U--;for(;U<s.length;U++)if(L=s[U])if(s[U]=null,
te){if(L==z)break}else{if(L.nodeType!=8)break;L.data.startsWith("$s")&&(z=qr(te=L))}}if(!te){for(;a&&a.nodeType==8&&a.nextSibling;)a=a.nextSibling;te=a}(d=qr(te=t.__c.__z||(t.__c.__z=te)))?(t.__e=te,a=
d):t.__e=a,a=a&&a.nextSibling}else s&&s.some(Zn);else t.__e=o.__e;t.__k||(t.__k=o.__k||[]),t.__k.some(function(ne){ne&&(ne.__=t)}),O&&O.then||ca(t),(d=o.__c)&&d.__v!=t&&((t.__c=d).__v=t),Ve.__e(O,t,o)}}else
a=t.__e=sd(o.__e,t,o,r,i,s,l,c,p,e);return(d=Ve.diffed)&&d(t),a}function qr(e,t){if(e&&e.nodeType==8&&e.data.startsWith("$s"))for(var o=1;e=e.nextSibling;){if(e.nodeType==8){if(e.data.startsWith("$s"))
o++;else if(e.data.startsWith("/$s")&&!--o)return e}t&&t.push(e)}}function ca(e){e&&(e.__c&&(e.__c.__g|=4),e.__k&&e.__k.some(ca))}function ua(e,t,o){for(var r=0;r<o.length;)as(o[r++],o[r++],o[r++]);Ve.
__c&&Ve.__c(t,e),e.some(function(i){try{e=i.__h,i.__h=[],e.some(function(s){s.call(i)})}catch(s){Ve.__e(s,i.__v)}})}function sd(e,t,o,r,i,s,l,a,c,p){var d,g,_,b,w,C,A,V,N=o.props||Ur,E=t.props,T=t.type;
if(T=="svg"?i="http://www.w3.org/2000/svg":T=="math"?i="http://www.w3.org/1998/Math/MathML":i||(i="http://www.w3.org/1999/xhtml"),s){for(d=0;d<s.length;d++)if((w=s[d])&&(T?w.localName==T:w.nodeType==3)){
e=w,s[d]=null;break}}if(!e){if(V=p.ownerDocument||document,!T)return V.createTextNode(E);e=V.createElementNS(i,T,E.is?E:p),a&&(Ve.__m&&Ve.__m(t,s),a=!1),s=null}if(T){if(p=T=="template"&&e.content||e,s=
T=="textarea"&&E.defaultValue!=null?null:s&&ia.call(p.childNodes),!a&&s)for(N={},d=0;d<e.attributes.length;d++)N[(w=e.attributes[d]).name]=w.value;for(d in N)w=N[d],d=="dangerouslySetInnerHTML"?_=w:d==
"children"||d in E||d=="value"&&"defaultValue"in E||d=="checked"&&"defaultChecked"in E||Or(e,d,null,w,i);for(d in E)w=E[d],d=="children"?b=w:d=="dangerouslySetInnerHTML"?g=w:d=="value"?C=w:d=="checked"?
A=w:a&&typeof w!="function"||N[d]===w||Or(e,d,w,N[d],i);g?(a||_&&(g.__html==_.__html||g.__html==e.innerHTML)||(e.innerHTML=g.__html),t.__k=[]):(_&&(e.textContent=""),(T=="foreignObject"||i=="http://ww\
w.w3.org/1998/Math/MathML"&&nd.test(T))&&(i="http://www.w3.org/1999/xhtml"),la(p,b,t,o,r,i,s,l,s?s[0]:o.__k&&eo(o,0),a,c),s&&s.some(Zn)),a&&T!="textarea"||(d="value",T=="progress"&&C==null?e.removeAttribute(
d):C==null||C===e[d]&&(T!="progress"||C)||Or(e,d,C,N[d],i),d="checked",A!=null&&A!=e[d]&&Or(e,d,A,N[d],i))}else N===E||a&&e.data==E||(e.data=E);return e}function as(e,t,o,r){try{typeof e=="function"?t?
t.__x=e(t)||1:r&&(r=r.__c||r.__e)&&(t=r.__x)&&(r.__x=null,typeof t=="function"?t():e(null)):e.current=t}catch(i){Ve.__e(i,o)}}function cs(e,t,o){var r,i,s,l;if(Ve.unmount&&Ve.unmount(e),!(r=e.ref)||r.
current&&r.current!=e.__e||as(r,null,t,e),r=e.__c){if(r.componentWillUnmount)try{r.componentWillUnmount()}catch(a){Ve.__e(a,t)}r.__P=r.__n=null}if(r=e.__k)for(l=0;l<r.length;l++)r[l]&&cs(r[l],t,typeof e.
type!="function"||o&&!e.props.__P);o||((r=e.__c)&&(r=r.__z)&&(i=qr(r,s=[]))&&(r==e.__e&&s.some(Zn),Zn(i),Zn(r)),Zn(e.__e)),e.__e=e.__c=e.__=null}function ld(e,t,o){return this.constructor(e,o)}function ma(e,t){
var o,r,i,s;Ve.__&&Ve.__(e,t),t.nodeType==9&&(t=t.documentElement),r=(o=e&&32&e.__u)?null:t.__k,t.__k=$r(v,{children:[e]}),i=[],s=[],ls(t,t.__k,r||Ur,Ur,t.namespaceURI,r?null:t.firstChild?ia.call(t.childNodes):
null,i,r?r.__e:t.firstChild,o,s),ua(i,t.__k,s),t.__k.props.children=null}function pa(e){function t(o){var r,i;return this.getChildContext||(r=new Set,(i={})[t.__c]=this,this.getChildContext=function(){return i},this.shouldComponentUpdate=function(s){this.props.value!=s.value&&
r.forEach(function(l){l.__g|=4,is(l)})},this.sub=function(s){r.add(s);var l=s.componentWillUnmount;s.componentWillUnmount=function(){r.delete(s),l&&l.call(s)}}),o.children}return t.__c="__cC"+oa++,t.__=
e,t.Provider=(t.Consumer=function(o,r){return o.children(r)}).contextType=t,t}Ve={__e:function(e,t,o,r){for(var i,s,l;t=t.__;)if((i=t.__c)&&(t=i.__v)&&!(1&i.__g)){i.__g|=4;try{if((l=(s=i.constructor)&&s.getDerivedStateFromError)&&i.setState(s.getDerivedStateFromError(e)),i.componentDidCatch&&
(i.componentDidCatch(e,r||{}),l=1),l&&8&i.__g)return void(i.__g|=2)}catch(a){e=a}}throw Br=0,e}},ea=0,td=function(e){return e!=null&&e.constructor===rr},Hr.prototype.setState=function(e,t){var o=this.
__s;o&&o!=this.state||(o=this.__s=Xn({},this.state)),typeof e=="function"&&(e=e(Xn({},o),this.props)),e&&(Xn(o,e),this.__v&&(t&&this.__k.push(t),is(this)))},Hr.prototype.forceUpdate=function(e){this.__v&&
(this.__g|=4,e&&this.__h.push(e),is(this))},Hr.prototype.render=v,In=[],Br=0,ta=function(e,t){return e.__v.__b-t.__v.__b},Ir=Symbol(),na=/(PointerCapture)$|Capture$/i,ss=0,rs={},oa=0;var va,pt,da,us=Object.is,Wr=0,wa=[],Kr=[],mt=Ve,fa=mt.__r,ga=mt.diffed,ha=mt.__c,ba=mt.unmount;function to(e){var t=va++;mt.__h&&mt.__h(pt,t,Wr||e),Wr=0;var o=pt.__H||(pt.__H={__:[],__h:[]});return o.
__[t]||(o.__[t]={})}function B(e){return Wr=1,ad(Ta,e)}function ad(e,t,o){var r,i=to(2);return i.t=e,i.__c||(i.__=[o?o(t):Ta(void 0,t),function(s){var l=(i.__N||i.__)[0],a=i.t(l,s);us(l,a)||(i.__N=[a,
i.__[1]],i.__c.setState({}))}],i.__c=pt,pt.__f||(pt.__f=!0,pt.shouldComponentUpdate=(r=pt.shouldComponentUpdate,function(s,l,a){var c=this.__H;if(!c)return!0;var p=!1,d=this.props!=s;if(c.__.some(function(_){
_.__N&&(p=!0,us(_.__[0],_.__N[0])||(d=!0))}),r){var g=r.call(this,s,l,a);return p?g||d:g}return!p||d}))),i.__}function _e(e,t){var o=to(3);!mt.__s&&ps(o.__H,t)&&(o.__P=!0,o.__=e,o.u=t,pt.__H.__h.push(
o))}function zr(e,t){var o=to(4);!mt.__s&&ps(o.__H,t)&&(o.__P=!1,o.__=e,o.u=t,pt.__h.push(o))}function xe(e){return Wr=5,wn(function(){return{current:e}},[])}function wn(e,t){var o=to(7);return ps(o.__H,t)&&(o.__=e(),o.__H=t),o.__}function Sa(e){var t=pt.context[e.__c],o=to(9);return o.c=e,t?(o.__==null&&(o.__=!0,t.sub(pt)),t.props.value):e.__}function xa(e){var t=to(10),o=B();return t.__=e,pt.componentDidCatch||(pt.componentDidCatch=function(r,i){t.__&&t.__(r,i),o[1](r)}),[o[0],function(){return o[1]()}]}function Na(){for(var e=to(11),t=pt.
__v;!e.__;){var o=t.__c||t,r=o.__m||!t.__&&(o.__m=["P0",0]);r&&(e.__=r[0]+"-"+r[1]++),t=t.__}return e.__}function ka(e){for(var t,o=[],r=function(){try{ir(t)}catch(i){e?mt.__e(i,{__:(t=t.__P)&&t.__v}):
(t.__c=function(){throw i},o.push(t))}};t=Kr.shift();)r();Kr=o}function cd(){var e;do for(ka(1);e=wa.shift();){var t=e.__H;if(e.__P&&t)try{t.__h.some(ir),t.__h.some(ms),t.__h=[]}catch(o){t.__h=[],mt.__e(
o,e.__v)}}while(Kr.length)}mt.__k=ka,mt.__r=function(e){fa&&fa(e);var t=e.__c,o=t.__H;o&&(pt==t?t.__h=[]:(o.__h.some(ir),o.__h.some(ms)),o.__h=[],o.__.some(function(r){r.__N&&(r.__=r.__N),r.u=r.__N=void 0})),
pt=t,va=0},mt.diffed=function(e){ga&&ga(e);var t=e.__c;t&&t.__H&&(t.__H.__h.length&&ya(wa.push(t)),t.__H.__.some(function(o){o.u&&(o.__H=o.u)})),pt=null},mt.__c=function(e,t){t.some(function(o){try{o.
__h.some(ir),o.__h=o.__h.filter(function(r){return!r.__||ms(r)})}catch(r){o.__h=[function(){throw r}]}}),ha&&ha(e,t)},mt.unmount=function(e){ba&&ba(e);var t,o,r=e.__c;r&&r.__H&&(r.__H.__.some(function(i){
try{if(i.__P&&i.__c){if(o===void 0){for(o=e.__;o&&(!o.__c||!o.__c.__P);)o=o.__;o=o&&o.__c}i.__P=o,ya(Kr.push(i))}else ir(i)}catch(s){t=s}}),r.__H=void 0,t&&mt.__e(t,r.__v))};var _a=typeof requestAnimationFrame==
"function";function ud(e){var t=function(){clearTimeout(o),_a&&cancelAnimationFrame(r),setTimeout(e)},o=setTimeout(t,35),r=_a&&requestAnimationFrame(t)}function ya(e){e!=1&&da==mt.requestAnimationFrame||
((da=mt.requestAnimationFrame)||ud)(cd)}function ir(e){var t=e.__c;typeof t=="function"&&(e.__c=void 0,t())}function ms(e){e.__c=e.__()}function ps(e,t){return!e||e.length!=t.length||t.some(function(o,r){
return!us(o,e[r])})}function Ta(e,t){return typeof t=="function"?t(e):t}var ds="navigated";function F(e,t={}){let o=new URLSearchParams;for(let[i,s]of Object.entries(t))s!=null&&s!==""&&o.set(i,String(s));let r=o.toString();return r?`${e}?${r}`:e}function pe(e){return F(location.
pathname,{...Ca(),...e})}function de(e,{replace:t=!1}={}){t||e===location.pathname+location.search?history.replaceState(null,"",e):history.pushState(null,"",e),dispatchEvent(new Event(ds))}function Ca(){
return Object.fromEntries(new URLSearchParams(location.search))}function W(){let[,e]=B(location.href);return _e(()=>{let t=()=>e(location.href);t();for(let o of[ds,"popstate"])addEventListener(o,t);return()=>{
for(let o of[ds,"popstate"])removeEventListener(o,t)}},[]),Ca()}function Pa(e){document.addEventListener("click",t=>{let r=(t.target instanceof Element?t.target.closest("a"):null)?.getAttribute("href"),
i=!(t.ctrlKey||t.metaKey||t.shiftKey||t.altKey);!r||!i||!e(r.split("?")[0])||(t.preventDefault(),de(r))})}var Aa=2e3,md=5e3,pd=3e4,dd=12e4,fs="changed",no=class extends Error{status;constructor(t,o){super(o),this.status=t}},Nt=e=>e instanceof no?e:new no(0,e.message);async function Va(e,t,o){let r,i;try{r=
await fetch(`${location.origin}/api/${e}`,t),i=await r.text()}catch{throw new no(0,o)}if(r.ok)return JSON.parse(i);if([502,504].includes(r.status))throw new no(0,o);let l=r.headers.get("Content-Type")?.
startsWith("text/plain")&&i.trim()||`The request failed with status ${r.status}.`;throw new no(r.status,l)}function oo(e,t,o){return Va(F(e,t),{signal:o},"The node is not responding.")}function gs(){dispatchEvent(
new Event(fs))}async function re(e,t){let o={"Content-Type":"application/json"},r="The node did not respond. The change may or may not have been made.",i=AbortSignal.timeout(dd),s={method:"POST",headers:o,
body:JSON.stringify(t),signal:i},l=await Va(e,s,r);return gs(),l}function ie(e,t,{intervalMs:o=Aa,keepsData:r=!1,isHeartbeat:i=!1}={}){let s=e&&F(e,t),[l,a]=B({});return _e(()=>{if(!s)return;let c=0,p,
d=0,g=async()=>{clearTimeout(c),p?.abort();let b=new AbortController;p=b,d=o,c=setTimeout(()=>b.abort(),i?md:pd);try{let C=await oo(s,{},b.signal);if(p!==b)return;a({url:s,data:C,loadedMs:Date.now()})}catch(C){
if(p!==b)return;let A=Nt(C),V=A.status===401||A.status===403;V&&(d=0),A.status===0&&(d=Aa);let N=V||A.status===404;a(E=>E.url===s&&!N?{...E,error:A}:{url:s,error:A})}clearTimeout(c),d&&(c=setTimeout(_,
d))},_=()=>{d&&(i||!document.hidden)&&g()};return g(),addEventListener(fs,g),document.addEventListener("visibilitychange",_),()=>{clearTimeout(c),p?.abort(),p=void 0,removeEventListener(fs,g),document.
removeEventListener("visibilitychange",_)}},[s,o,i]),l.url===s||r?l:{}}var fd=Symbol.for("pv"),gd=0;function n(e,t,o,r,i,s){t||(t={});var l,a,c=t;if("ref"in c&&typeof e!="function")for(a in c={},t)a=="ref"?l=t[a]:c[a]=t[a];var p={type:e,props:c,key:o,ref:l,__k:null,__:null,__b:0,__e:null,__c:null,constructor:fd,
__v:--gd,__i:-1,__u:0};return(i||s)&&(p.__source=i,p.__self=s),Ve.vnode&&Ve.vnode(p),p}function oe({notes:e}){return n(v,{children:e.map(({level:t,text:o})=>n("span",{class:`note ${t}`,children:o},o))})}function x({name:e,page:t}){let o=n("bdi",{class:"name",children:e});return t?n("a",
{href:F(t,{name:e}),children:o}):o}function Ft({text:e}){let t=e.split("`");return n(v,{children:t.map((o,r)=>r%2===1?n("code",{children:o},o):o)})}function Be({facts:e}){return n("dl",{class:"facts",
children:e.map(([t,o])=>o!==void 0&&n(v,{children:[n("dt",{children:t}),n("dd",{children:o})]},t))})}function Sn({figures:e}){return n("dl",{class:"figures",children:e.map(([t,o])=>n("div",{children:[
n("dt",{children:t}),n("dd",{children:o})]},t))})}function Ue({error:e}){return e?n("p",{class:"error",role:"alert",children:n(Ft,{text:e.message})}):null}function gn({nodes:e=[]}){return e.length>0?n(
"p",{class:"caution",children:["This page is incomplete: no response from node ",e.join(", "),"."]}):null}var Qr=new Intl.NumberFormat("en",{maximumFractionDigits:0}),Ea=new Intl.NumberFormat("en",{maximumSignificantDigits:3}),Ma=new Intl.DateTimeFormat("sv",{dateStyle:"short",timeStyle:"medium"}),Ra=Ma.resolvedOptions().
timeZone,sr=e=>t=>t==null?"\u2013":e(t),k=sr(Qr.format),Je=sr(e=>(e<100?Ea:Qr).format(e)),be=sr(e=>{let t=["B","KiB","MiB","GiB","TiB"],o=Math.min(Math.floor(Math.log2(Math.max(e,1))/10),t.length-1),r=e/
1024**o;return`${(r<1e3?Ea:Qr).format(r)} ${t[o]}`}),Ne=sr(e=>e<120?`${Math.floor(e)} s`:e<7200?`${Math.floor(e/60)} min`:e<172800?`${Math.floor(e/3600)} h`:`${Qr.format(Math.floor(e/86400))} days`),ae=sr(
e=>Number.isNaN(new Date(e).getTime())?String(e):Ma.format(e)),K=(e,t)=>`${k(e)} ${t}${e===1?"":"s"}`;var hs=pa({isStale:!1}),dt=()=>Sa(hs);function me({title:e,kind:t,notes:o=[],actions:r,children:i}){let{session:s,isStale:l}=dt(),a=s?.health,c=a&&!["good","notice"].includes(a.level)?a.text:"",p=l?"Out of date":c;return _e(()=>{document.
title=[p,e,"Kontiki"].filter(Boolean).join(" - ")},[p,e]),n(v,{children:[n("div",{class:"heading",children:[n("h1",{children:[t&&n("span",{class:"kind",children:[t," "]}),n("bdi",{children:e})]}),n(oe,
{notes:o}),r&&n("div",{class:"actions",children:r})]}),i]})}function X({title:e,actions:t,children:o}){return n("section",{children:[n("div",{class:"heading",children:[n("h2",{children:e}),t&&n("div",
{class:"actions",children:t})]}),o]})}function fe({state:{data:e,error:t},children:o}){let{isStale:r}=dt(),i=r&&t?.status===0;return n(v,{children:[!i&&n(Ue,{error:t}),e!==void 0?o(e):!t&&n("p",{class:"\
hint loading",children:"Loading\u2026"})]})}function Vt({children:e}){let{session:t}=dt();return t?t.read_refusal?n("p",{class:"caution",children:t.read_refusal}):e:null}function xn({tabs:e}){let{tab:t="",
name:o}=W(),r=Object.keys(e),i=r.includes(t)?t:r[0];return n(v,{children:[n("nav",{class:"tabs","aria-label":"Sections",children:r.map(s=>n("a",{href:F(location.pathname,{name:o,tab:s}),"aria-current":s===
i?"page":void 0,children:e[s][0]},s))}),n("div",{children:e[i][1]()},i)]})}function Nn({title:e,onClose:t,children:o}){let r=xe(null),i=Na();return _e(()=>{let s=document.activeElement;return r.current?.showModal(),()=>{document.activeElement===document.body&&(s.isConnected?
s:document.querySelector("main"))?.focus({preventScroll:!0})}},[]),n("dialog",{ref:r,"aria-labelledby":i,onClose:t,children:[n("h2",{id:i,children:e}),o]})}function zt({label:e="Close",isDisabled:t}){
return n("button",{type:"button",disabled:t,onClick:o=>o.currentTarget.closest("dialog")?.close(),children:e})}function ft(e){let t=[...new FormData(e)].filter(([,o])=>typeof o=="string");return Object.
fromEntries(t)}function hd({children:e}){let t=xe(null);return zr(()=>t.current?.querySelector("button")?.focus(),[]),n(v,{children:[n("div",{role:"status",children:e}),n("div",{ref:t,class:"actions",
children:n(zt,{})})]})}function bd(e){let{label:t,confirm:o=t,isDestructive:r,typeName:i,state:s,submit:l,children:a}=e,[c,p]=B("");return n("form",{onSubmit:d=>{d.preventDefault(),l(d.currentTarget)},
children:[a,i!==void 0&&n("label",{class:"field",children:[n("span",{children:["Type ",n(x,{name:i})," to confirm"]}),n("input",{autocomplete:"off",onInput:d=>p(d.currentTarget.value)})]}),n(Ue,{error:s.
error}),n("div",{class:"actions",children:[n(zt,{label:"Cancel",isDisabled:s.isBusy}),n("button",{type:"submit",class:r?"destructive":"primary",disabled:i!==void 0&&c!==i,"aria-busy":s.isBusy,children:o})]})]})}
function ge(e){let{label:t,title:o=t,isAllowed:r=!0,isDestructive:i,onSubmit:s}=e,{session:l}=dt(),[a,c]=B(!1),[p,d]=B({}),g=w=>{d(w),c(!0)},_=async w=>{if(!p.isBusy){d({isBusy:!0});try{let C=await s(
ft(w),w);if(C)return g({result:C});w.closest("dialog")?.close(),d({}),c(!1)}catch(C){g({error:Nt(C)})}}},b=l?.write_refusal??(r?void 0:"permission required");return n(v,{children:[n("button",{type:"bu\
tton",class:i?"risky":void 0,disabled:!l||b!==void 0,title:b,onClick:()=>g({isBusy:p.isBusy}),children:t}),a&&n(Nn,{title:o,onClose:()=>c(!1),children:p.result?n(hd,{children:p.result}):n(bd,{...e,state:p,
submit:_})})]})}function R({label:e,hint:t,children:o}){return n("div",{class:"field",children:[n("label",{children:[n("span",{children:e}),o]}),t&&n("small",{children:t})]})}var _d=200;function yd({column:e}){let{title:t,sort:o,hint:r,isNumber:i}=e,{sort:s="name"}=W(),l=s.replace(/^-/,""),a=o?.replace(/^-/,"")===l,[c,p]=s===l?["ascending",`-${l}`]:["descending",l],d=pe({sort:a?
p:o,page:null});return n("th",{scope:"col",class:i?"number":void 0,title:r,"aria-sort":a?c:void 0,children:o?n("a",{href:d,children:t}):t})}function vd({column:e,row:t}){let o=e.cell(t),r=o==="\u2013"||
o==="0"||o==="0 B";return n("td",{class:`${e.isNumber?"number":""} ${r?"muted":""}`,children:o})}function ce({label:e,columns:t,rows:o,rowKey:r,empty:i}){if(o.length===0)return n("p",{class:"empty",children:i});
let[s,...l]=t;return n("section",{class:"table","aria-label":e,tabIndex:0,children:n("table",{children:[n("thead",{children:n("tr",{children:t.map(a=>n(yd,{column:a},a.title))})}),n("tbody",{children:o.
map(a=>n("tr",{children:[n("th",{scope:"row",children:s.cell(a)}),l.map(c=>n(vd,{column:c,row:a},c.title))]},r(a)))})]})})}function kn({label:e,children:t}){let{search:o=""}=W(),r=xe(null),i=xe(0);zr(
()=>(r.current&&r.current.value!==o&&(r.current.value=o),()=>clearTimeout(i.current)),[o]);let s=()=>de(pe({search:r.current?.value,page:null}),{replace:!0});return n("div",{class:"toolbar",children:[
n("input",{ref:r,type:"search","aria-label":e,placeholder:e,onInput:()=>{clearTimeout(i.current),i.current=setTimeout(s,_d)}}),t]})}function lr({page:e,pages:t}){if(t<2)return null;let o=(r,i)=>r>=1&&
r<=t?n("a",{href:pe({page:r}),children:i}):n("span",{children:i});return n("nav",{class:"pager","aria-label":"Pages of the list",children:[o(e-1,"Previous"),n("span",{children:["Page ",k(e)," of ",k(t)]}),
o(e+1,"Next")]})}function Ze({path:e,params:t,intervalMs:o,empty:r,...i}){let{search:s,sort:l,page:a,size:c}=W(),p={...t,search:s,sort:l,page:a,size:c},d=ie(e,p,{intervalMs:o,keepsData:!0}),{found:g,total:_}=d.
data??{};return n(v,{children:[n(kn,{label:`Search ${i.label.toLowerCase()}`,children:n("p",{class:"hint",role:"status",children:d.data&&(g===_?`${k(_)} in total`:`${k(g)} of ${k(_)}`)})}),n(fe,{state:d,
children:b=>n(v,{children:[n(gn,{nodes:b.silent}),n(ce,{...i,rows:b.rows,empty:b.total>0?"Nothing matches.":r}),n(lr,{page:b.page,pages:b.pages})]})})]})}var ar="administrator",cr=["read","write","create","alter","delete","describe"],bs=["cluster","access"],ur=["queue","topic","exchange","subscription","group","transaction","subject",...bs],mr=new Map(
[[ar,"everything, regardless of rules"],["reader","reading and describing all data"],["writer","reading, writing and describing all data"],["management","using the management API"],["policymaker","usi\
ng the management API and setting policies"],["monitoring","using the management API and seeing all connections"],["impersonator","publishing with any AMQP user id"]]);function jr({user:e}){return n("a",{href:F("/access",{user:e}),children:n(x,{name:e})})}function Ro({role:e}){return n("a",{href:F("/access",{tab:"rules",role:e}),children:n(x,{name:e})})}function $n({
values:e}){return n(v,{children:e.map(t=>n("option",{value:t,children:t},t))})}function pr({legend:e,name:t,values:o,checked:r=[]}){return n("fieldset",{class:"access-choices",children:[n("legend",{children:e}),
o.map(i=>n("label",{children:[n("input",{type:"checkbox",name:t,value:i,defaultChecked:r.includes(i)})," ",n(x,{name:i})]},i))]})}var dr=(e,t)=>new FormData(e).getAll(t).map(String);function Da({access:e}){let t=async({name:o})=>{await re("access/role/create",{name:o})};return n(ge,{label:"Create role",confirm:"Create",isAllowed:e.can.alter,onSubmit:t,children:n(R,{label:"Name",hint:"\
Then add rules for the role, and assign it to users.",children:n("input",{name:"name",required:!0,autocomplete:"off"})})})}function wd({name:e,access:t}){let o=async()=>{await re("access/role/delete",
{name:e})};return n(ge,{label:"Delete",title:"Delete role",isAllowed:t.can.alter,isDestructive:!0,onSubmit:o,children:n("p",{children:["The role ",n(x,{name:e})," can be deleted once no user or rule r\
efers to it."]})})}var La=e=>t=>t[e]>0?n("a",{href:F("/access",{tab:e,role:t.name}),children:k(t[e])}):"0";function Fa({access:e}){let t=[{title:"Role",sort:"name",cell:o=>n(v,{children:[n(Ro,{role:o.
name}),o.is_built_in&&n(oe,{notes:[{level:"notice",text:"built in"}]})]})},{title:"Allows",cell:o=>mr.get(o.name)??"what its rules allow"},{title:"Users",sort:"-users",isNumber:!0,cell:La("users")},{title:"\
Rules",sort:"-rules",isNumber:!0,cell:La("rules")},{title:"Action",cell:o=>!o.is_built_in&&n(wd,{name:o.name,access:e})}];return n(Ze,{path:"access/roles",label:"Roles",columns:t,rowKey:o=>o.name,empty:"\
No roles."})}function Sd({access:e,user:t,role:o}){let r=e.roles.filter(c=>c!==ar),[i,s]=B(r.find(c=>c===o)),[l,a]=B(i?"role":"user");return n(v,{children:[n(R,{label:"Applies to",children:n("select",{name:"subjec\
t",value:l,onInput:c=>a(c.currentTarget.value),children:n($n,{values:["user","role","everybody"]})})}),l==="user"&&n(R,{label:"User name",children:n("input",{name:"user",required:!0,autocomplete:"off",
defaultValue:t})}),l==="role"&&n(R,{label:"Role name",children:n("select",{name:"role",value:i??r[0],onInput:c=>s(c.currentTarget.value),children:n($n,{values:r})})})]})}function Yr(e){let t=async(o,r)=>{
let{decision:i,subject:s,kind:l,pattern:a}=o,{number:c,existed:p}=await re("access/rule/add",{allow:i==="allow",subject:s==="everybody"?s:{[s]:o[s]},rights:dr(r,"right"),kind:l,pattern:a});return p&&n(
"p",{children:["This rule already exists, as number ",c,"."]})};return n(ge,{label:"Add rule",confirm:"Add",isAllowed:e.access.can.alter,onSubmit:t,children:[n(R,{label:"Decision",hint:"A rule that de\
nies overrides all rules that allow.",children:n("select",{name:"decision",children:n($n,{values:["allow","deny"]})})}),n(Sd,{...e}),n(pr,{legend:"Operations",name:"right",values:[...cr,"all"]}),n(R,{
label:"Resource type",children:n("select",{name:"kind",children:n($n,{values:[...ur,"any"]})})}),n(R,{label:"Resource name",hint:"A name, or a prefix followed by *. Use * for all, and for cluster and \
access.",children:n("input",{name:"pattern",required:!0,autocomplete:"off",placeholder:"orders.*"})})]})}function xd({rule:e,access:t}){let o=async()=>{await re("access/rule/delete",{number:e.number})};
return n(ge,{label:"Delete",title:`Delete rule ${e.number}`,isAllowed:t.can.alter,isDestructive:!0,onSubmit:o,children:[n("p",{children:n("code",{children:n(x,{name:e.name})})}),n("p",{children:[e.allow?
"Clients lose this permission at once, unless something else allows it.":"Clients gain this permission at once, if something else allows it.",e.is_acl&&" This deletes the whole Kafka ACL: all rows wit\
h this number."]})]})}function Nd({user:e,role:t}){return e!==null?n(jr,{user:e}):t===null?"everybody":n(v,{children:["role ",n(Ro,{role:t})]})}var kd=[{title:"Rule",sort:"name",cell:e=>n(v,{children:[
e.number," ",e.is_acl&&n(oe,{notes:[{level:"notice",text:"Kafka ACL"}]})]})},{title:"Decision",cell:({allow:e})=>n(oe,{notes:[{level:e?"good":"critical",text:e?"allow":"deny"}]})},{title:"Applies to",
cell:Nd},{title:"Operations",cell:e=>e.rights.join(", ")||"none"},{title:"Resource type",cell:e=>e.kind},{title:"Resource name",cell:e=>n(x,{name:e.pattern})}];function Jr({access:e,user:t,role:o}){let r={
title:"Action",cell:i=>n(xd,{rule:i,access:e})};return n(v,{children:[o&&n("p",{children:["Rules of the role ",n(x,{name:o}),"."," ",mr.has(o)&&`The role itself allows ${mr.get(o)}. `,n("a",{href:pe({
role:null,page:null}),children:"Show all rules"})]}),n(Ze,{path:"access/rules",params:{user:t,role:o},label:"Rules",columns:[...kd,r],rowKey:i=>`${i.number} ${i.name}`,empty:"No rules. Add one to allo\
w more than the built-in roles do, or to deny something."})]})}function Td({basis:e,role:t,rule:o}){return o?n(v,{children:["by rule ",o.number,":"," ",n("code",{children:n(x,{name:o.name})})]}):e==="role"?`by the built-in role ${t}.`:e==="permission"?"by a permi\
ssion in the virtual host.":e==="disabled"?"because the user is disabled.":"because nothing allows it."}function Oa({user:e}){let{right:t="",kind:o="",resource:r=""}=W(),i={right:t||cr[0],kind:o||ur[0],
resource:r},[s,l]=B(i);_e(()=>l(i),[t,o,r]);let c=ie(t&&o?"access/check":null,{user:e,right:t,kind:o,resource:r},{intervalMs:0}),d=s.right===t&&s.kind===o&&s.resource===r?c.data:void 0,g=bs.includes(s.
kind),_=b=>({value:s[b],onInput:w=>l({...s,[b]:w.target.value})});return n(v,{children:[n("form",{class:"toolbar",onSubmit:b=>{b.preventDefault(),de(pe(s),{replace:!0})},children:[n(R,{label:"Operatio\
n",children:n("select",{..._("right"),children:n($n,{values:cr})})}),n(R,{label:"Resource type",children:n("select",{..._("kind"),children:n($n,{values:ur})})}),n(R,{label:"Resource name",children:n("\
input",{..._("resource"),required:!0,disabled:g,autocomplete:"off"})}),n("button",{type:"submit",children:"Check"})]}),n(Ue,{error:c.error}),n("div",{role:"status","aria-label":"Decision",children:d&&
n("p",{class:"card",children:[n(oe,{notes:[d.is_allowed?{level:"good",text:"Allowed"}:{level:"critical",text:"Denied"}]})," ",Td(d)]})}),n("p",{class:"hint",children:"Roles in a client's token and SQS\
 queue policies can allow more."})]})}function _s(e){let t=new Set([...e.is_file_administrator?[ar]:[],...e.roles]);return t.size===0?"none":[...t].map((o,r)=>n(v,{children:[r>0&&", ",n(Ro,{role:o})]},o))}function ys(e){return[e.is_file_administrator&&
"administrator file",e.has_password&&"password",e.access_keys>0&&K(e.access_keys,"access key")].filter(Boolean).join(", ")||"only a certificate or token"}function vs({limits:e}){return e?[e.connections>
0&&K(e.connections,"connection"),e.requests_per_s>0&&`${K(e.requests_per_s,"request")}/s`,e.bytes_per_s>0&&`${be(e.bytes_per_s)}/s`].filter(Boolean).join(", ")||"unlimited":"default"}function ws({name:e,
connections:t}){return t===null?"\u2013":t===0?"0":n("a",{href:F("/connections",{user:e}),children:k(t)})}var Cd=[{title:"User",sort:"name",cell:e=>n(v,{children:[n(jr,{user:e.name}),e.is_disabled&&n(
oe,{notes:[{level:"warning",text:"disabled"}]})]})},{title:"Roles",cell:_s},{title:"Logs in with",cell:ys},{title:"Limits",hint:"On each node",cell:vs},{title:"Connections",sort:"-connections",isNumber:!0,
cell:ws}];function Ia(){let{role:e}=W();return n(v,{children:[e&&n("p",{children:["Users with the role ",n(x,{name:e}),"."," ",n("a",{href:pe({role:null,page:null}),children:"Show all users"})]}),n(Ze,
{path:"access/users",params:{role:e},label:"Users",columns:Cd,rowKey:t=>t.name,empty:e?"No user has this role.":"No users. Create one for each application."})]})}var Pd=[{title:"Virtual host",cell:([e])=>n(x,{name:e})},...["Configure","Write","Read"].map(e=>({title:e,cell:([,t])=>n(x,{name:t?.[e.toLowerCase()]??""})}))];function Ad({user:e}){return n(v,{children:[
e.is_disabled&&n("p",{class:"caution",children:"This user is disabled and cannot log in."}),e.is_file_administrator&&n("p",{class:"hint",children:"This administrator is defined in the node's administr\
ator file."}),!e.is_stored&&!e.is_file_administrator&&n("p",{class:"hint",children:"The cluster has no user with this name. Its rules apply to a client whose certificate or token has this name."}),n(gn,
{nodes:e.silent}),n("div",{class:"card",children:n(Be,{facts:[["Roles",_s(e)],["Logs in with",ys(e)],["Limits on each node",vs(e)],["Connections",ws(e)]]})})]})}function $a({user:e,access:t}){let{name:o}=e;
return n(v,{children:[n(Ad,{user:e}),n(X,{title:"Check a permission",children:n(Oa,{user:o})}),n(X,{title:"Rules that apply",actions:n(Yr,{access:t,user:o}),children:n(Jr,{access:t,user:o})}),e.permissions.
length>0&&n(X,{title:"Permissions in virtual hosts",children:n(ce,{label:"Permissions",columns:Pd,rows:e.permissions,rowKey:([r])=>r,empty:null})})]})}var Vd=8;function qa({isRequired:e}){return n("input",{name:"password",type:"password",autocomplete:"new-password",minLength:Vd,required:e})}function Ba({access:e}){let t=async({name:o,password:r},i)=>{
await re("access/user/create",{name:o,password:r,roles:dr(i,"role")}),de(F("/access",{user:o}))};return n(ge,{label:"Create user",confirm:"Create",isAllowed:e.can.alter,onSubmit:t,children:[n(R,{label:"\
Name",children:n("input",{name:"name",required:!0,autocomplete:"off"})}),n(R,{label:"Password",hint:"At least 8 characters, or empty for a user with a certificate, token or access key.",children:n(qa,
{isRequired:!1})}),n(pr,{legend:"Roles",name:"role",values:e.roles})]})}var Ha=[["connections","Connections"],["requests_per_s","Requests per second"],["bytes_per_s","Bytes per second"]];function Ed({
user:e,isAllowed:t}){return n(ge,{label:"Change limits",confirm:"Save",isAllowed:t,onSubmit:async r=>{let i=Ha.filter(([l])=>r[l]!==""),s=Object.fromEntries(i.map(([l])=>[l,Number(r[l])]));await re("a\
ccess/user/limits",{name:e.name,...s})},children:[n("p",{children:"The limits apply on each node. 0 is unlimited, and an empty field keeps its limit."}),Ha.map(([r,i])=>n(R,{label:i,children:n("input",
{name:r,type:"number",min:0,defaultValue:e.limits?.[r]})},r))]})}function Ua({user:e,access:t}){let{name:o,is_disabled:r}=e,i=t.can.alter,s=async a=>{await re("access/user/alter",{name:o,...a})},l=async()=>{
await re("access/user/delete",{name:o}),de("/access")};return n(v,{children:[n(ge,{label:"Change roles",confirm:"Save",isAllowed:i,onSubmit:(a,c)=>s({roles:dr(c,"role")}),children:n(pr,{legend:"Roles",
name:"role",values:t.roles,checked:e.roles})}),n(ge,{label:"Set password",confirm:"Save",isAllowed:i,onSubmit:({password:a})=>s({password:a}),children:n(R,{label:"New password",hint:"Clients that logg\
ed in with the old one lose access.",children:n(qa,{isRequired:!0})})}),n(Ed,{user:e,isAllowed:i}),n(ge,{label:r?"Enable":"Disable",isAllowed:i,isDestructive:!r,onSubmit:()=>s({is_disabled:!r}),children:n(
"p",{children:r?"The user can log in again with the same credentials.":"The user's clients lose access at once. Credentials, roles and rules are kept."})}),n(ge,{label:"Delete user",isAllowed:i,isDestructive:!0,
typeName:o,onSubmit:l,children:n("p",{children:"This deletes the user's password, access keys, role assignments and permissions in virtual hosts. Rules for this name are kept, and still apply to a cer\
tificate, a token or a new user with this name."})})]})}function Md(){return n("p",{class:"caution",children:["Logins are off, so rules are not enforced: every client may do everything. To turn them on, set ",n("code",{children:"access.enabled = true"})," \
and ",n("code",{children:"access.administrator_file"})," on all nodes."]})}function Rd({roles:e}){return n("p",{class:"empty",children:["Viewing users, roles and rules requires permission to describe ",
n("code",{children:"access"}),". Your roles: ",n(x,{name:e.join(", ")||"none"}),"."]})}function Ld({access:e}){let{role:t}=W();return n(xn,{tabs:{users:["Users",()=>n(Ia,{})],roles:["Roles",()=>n(Fa,{
access:e})],rules:["Rules",()=>n(Jr,{access:e,role:t})]}})}function Ga(){let{user:e,role:t}=W(),{session:o}=dt(),r=ie(o&&!o.read_refusal?"access":null),i=ie(e&&r.data?.can.describe?"access/user":null,
{name:e}),s=a=>e?i.data?.is_stored&&n(Ua,{user:i.data,access:a}):n(v,{children:[n(Ba,{access:a}),n(Da,{access:a}),n(Yr,{access:a,role:t})]}),l=a=>a.can.describe?e?n(fe,{state:i,children:c=>n($a,{user:c,
access:a})}):n(Ld,{access:a}):n(Rd,{roles:a.own_roles});return n(me,{title:e||"Access",kind:e&&"User",actions:r.data?.can.describe&&s(r.data),children:n(Vt,{children:n(fe,{state:r,children:a=>n(v,{children:[
!a.has_logins&&n(Md,{}),n("div",{class:"access-content",children:l(a)})]})})})})}var Dd=new Map([["amqp","AMQP"],["console","Console"],["grpc","gRPC"],["kafka","Kafka"],["kurrentdb","KurrentDB"],["management","Management"],["registry","Registry"],["sqs","SQS"]]),Zr=e=>Dd.get(e)??e;
function Fd({row:e,isAllowed:t}){let o=async()=>{await re("connections/close",{node:e.node,id:e.id,address:e.name})};return n(ge,{label:"Disconnect",title:`Disconnect ${e.name}`,isAllowed:t,isDestructive:!0,
onSubmit:o,children:[n(Be,{facts:[["Protocol",Zr(e.protocol)],["User",e.user?n(x,{name:e.user},"user"):void 0],["Client",e.client_name?n(x,{name:e.client_name},"client"):void 0]]}),n("p",{children:"Th\
e client sees a network failure. Its requests in progress fail, its unacknowledged messages are delivered again, and its exclusive AMQP queues are deleted. Most clients reconnect: to keep one out, dis\
able its user."})]})}var Wa=e=>[{title:"Address",sort:"name",cell:t=>n(x,{name:t.name})},{title:"Protocol",sort:"protocol",cell:t=>n(v,{children:[Zr(t.protocol)," ",t.is_encrypted&&n(oe,{notes:[{level:"\
good",text:"TLS"}]})]})},{title:"User",sort:"user",hint:"First user that logged in on the connection",cell:({user:t})=>t?n("a",{href:F("/access",{user:t}),children:n(x,{name:t})}):"\u2013"},{title:"Cl\
ient",sort:"client_name",hint:"Kafka client id, AMQP connection name or user agent, as the client reports it",cell:({client_name:t})=>t?n("span",{class:"connections-client",title:t,children:n(x,{name:t})}):
"\u2013"},{title:"Node",sort:"node",isNumber:!0,cell:t=>t.node},{title:"Age",sort:"-age",isNumber:!0,cell:t=>Ne(t.age)},{title:"In",sort:"-bytes_in",hint:"Bytes received from the client",isNumber:!0,cell:t=>be(
t.bytes_in)},{title:"Out",sort:"-bytes_out",hint:"Bytes sent to the client",isNumber:!0,cell:t=>be(t.bytes_out)},{title:"Action",cell:t=>n(Fd,{row:t,isAllowed:e})}];function Od({view:e}){let{protocol:t=""}=W(),o={...t&&{[t]:0},...e.protocols},r=[["",e.total],...Object.entries(o).sort()];return n("nav",{class:"connections-protocols","aria-label":"Protocols",children:r.
map(([i,s])=>n("a",{href:pe({protocol:i,page:null}),"aria-current":i===t?"true":void 0,children:[n("span",{children:i?Zr(i):"All"})," ",n("b",{children:k(s)})]},i))})}function Id(){let{user:e,protocol:t,
search:o,sort:r,page:i,size:s}=W(),a=ie("connections",{user:e,protocol:t,search:o,sort:r,page:i,size:s},{keepsData:!0});return n(fe,{state:a,children:c=>n(v,{children:[!c.can.see_all&&n("p",{class:"hi\
nt",children:["These are your own connections. Administrators and users with the role"," ",n("code",{children:"monitoring"})," see all."]}),e&&n("p",{children:["Connections of ",n(x,{name:e}),"."," ",
n("a",{href:pe({user:null,page:null}),children:"Show all users"})]}),n(gn,{nodes:c.silent}),n(Od,{view:c}),n(kn,{label:"Search address, user or client",children:n("p",{class:"hint",role:"status",children:c.
found<c.total&&`${k(c.found)} of ${k(c.total)}`})}),n(ce,{label:"Connections",columns:Wa(c.can.close),rows:c.rows,rowKey:p=>`${p.node}-${p.id}`,empty:c.total>0?"Nothing matches.":"No connections."}),n(
lr,{page:c.page,pages:c.pages}),c.found>c.rows_max&&n("p",{class:"hint",children:["The pages contain the first ",k(c.rows_max)," connections. Search or sort to see others."]})]})})}function Ka(){return n(
me,{title:"Connections",children:n(Vt,{children:n(Id,{})})})}var $d=/[\p{Cc}\p{Bidi_Control}\u200b\u2028\u2029\ufeff]/gu,Hd=/"(?:[^"\\]|\\.?)*"?|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/gs;function Tn(e){return e.replaceAll(`\r
`,`
`).replace($d,t=>{let o=t.charCodeAt(0).toString(16).toUpperCase().padStart(4,"0");return t===`
`||t==="	"?t:`\u2039U+${o}\u203A`})}function Lo(e){let t=0,o=i=>(t=Math.max(t+i,0),`
${"  ".repeat(Math.min(t,20))}`);return(e.match(Hd)??[]).map(i=>i==="{"||i==="["?i+o(1):i==="}"||i==="]"?o(-1)+i:i===","?i+o(0):i===":"?": ":i).join("")}var za=e=>e.match(/../g)??[],Qa=e=>za(e).join("\
 ");function ja(e){let t=za(e),o=[];for(let r=0;r<t.length;r+=16){let i=t.slice(r,r+16),l=i.map(c=>Number.parseInt(c,16)).map(c=>c>31&&c<127?String.fromCharCode(c):"."),a=i.join(" ").padEnd(48);o.push(
`${r.toString(16).padStart(4,"0")}  ${a} ${l.join("")}`)}return o.join(`
`)}var qd={text:"Text",json:"JSON",decoded:"Decoded with its schema",hex:"Binary"};function Ya({format:e,text:t,is_truncated:o}){return(e==="hex"?Qa(t):Tn(t))+(o?"\u2026":"")}function Qt({content:e,absent:t="\
tombstone"}){return e?.bytes?n(v,{children:[e.format==="hex"&&n("span",{class:"muted",children:"binary "}),n("bdi",{class:"message-preview",children:Ya(e)})]}):n("span",{class:"muted",children:e?"empt\
y":t})}function Cn(e){let{content:t,download:o,fileName:r="message",label:i="Content"}=e,{format:s,text:l=""}=t??{},a=wn(()=>s==="hex"?ja(l):Tn(s==="text"?l:Lo(l)),[s,l]);return t?t.bytes===0&&!l?n("p",
{class:"empty",children:"Empty (0 bytes)."}):n(v,{children:[n("div",{class:"toolbar",children:[n("p",{class:"hint",children:[qd[t.format],", ",be(t.bytes),".",t.is_truncated&&" Only the beginning is s\
hown."]}),o&&n("a",{class:"message-download",href:o,download:r,children:"Download"})]}),t.problem&&n("p",{class:"caution",children:["Not decoded: ",n(Ft,{text:Tn(t.problem)})]}),n("section",{class:"me\
ssage-text","aria-label":i,tabIndex:0,children:n("pre",{children:t.is_truncated?`${a}\u2026`:a})})]}):n("p",{class:"empty",children:"Tombstone: the value is null."})}function Bd(e,{text:t}){if(e==="ko\
ntiki.amqp.types")return"types of the AMQP headers";if(/^\d+$/.test(t))return e==="kontiki.amqp.timestamp"?ae(Number(t)*1e3):/^kontiki\..*-at$/.test(e)?ae(Number(t)):void 0}function Ud({header:{name:e,
value:t}}){if(!t?.bytes)return n("span",{class:"muted",children:t?"empty":"null"});let o=Bd(e,t)??(t.format==="hex"?"binary":void 0);return n(v,{children:[n("bdi",{class:"message-header",children:Ya(t)}),
o&&n("span",{class:"muted",children:[" (",o,")"]})]})}function Xr({headers:e}){return e.length===0?n("p",{class:"hint",children:"No headers."}):n("dl",{class:"facts",children:e.map(t=>n(v,{children:[n(
"dt",{children:n("bdi",{children:Tn(t.name)})}),n("dd",{children:n(Ud,{header:t})})]}))})}var Gd=1e6;function Ot(e,t,o={}){let{rowsPerStep:r=50,merge:i=(g,_)=>[...g,..._].slice(-500)}=o,s=F(e,t),l=g=>({rows:r,scanned:g+Gd}),a=()=>({url:s,rows:[],scanned:0,remaining:null,next:"",goal:l(0)}),
[c,p]=B(a);c.url!==s&&p(a());let d=c.url===s?c:{...a(),goal:null};return _e(()=>{let{goal:g,next:_}=c;if(!g||c.url!==s)return;let b=new AbortController;return oo(e,{...t,cursor:_},b.signal).then(w=>{if(b.
signal.aborted)return;let C=c.scanned+w.scanned,A={...g,rows:g.rows-w.rows.length},V=w.next===null||A.rows<=0||C>=g.scanned,N=i(c.rows,w.rows);p({...w,url:s,rows:N,scanned:C,goal:V?null:A})},w=>{b.signal.
aborted||p({...c,goal:null,error:Nt(w)})}),()=>b.abort()},[c]),{...d,isRunning:c.url!==s||d.goal!==null,cancel:()=>p(g=>({...g,goal:null})),resume:()=>p(g=>({...g,goal:l(g.scanned),error:void 0})),restart:()=>p(
a())}}function kt({scan:e}){let{scanned:t,remaining:o,isRunning:r,next:i}=e,s=o===null?void 0:t+o,[l,a]=r?["Cancel",e.cancel]:i===null?["Refresh",e.restart]:["Continue",e.resume];return n(v,{children:[
n(Ue,{error:e.error}),n("div",{class:"toolbar","aria-busy":r,children:[r&&n("progress",{"aria-label":"Scan",max:s||1,value:s?t:0}),n("p",{class:"hint",role:"status",children:i===null?`Examined all ${k(
t)}.`:`Examined ${k(t)}${s?` of about ${k(s)}`:""}.`}),n("button",{type:"button",onClick:a,children:l})]})]})}function ei({store:e,tags:t}){return n("span",{class:"events-tags",children:t.map(o=>n("a",{href:F("/events",{store:e,tag:o}),children:n(x,{name:o})},o))})}function Wd(e){return[{title:"Stream",cell:({stream:t})=>n("a",{href:F("/stream",{store:e,name:t}),children:n(x,{name:t})})},{title:"Revision",isNumber:!0,cell:t=>t.revision},{title:"Type",cell:t=>n(x,
{name:t.type})},{title:"Time",cell:t=>ae(t.time_ms)},{title:"Tags",cell:t=>n(ei,{store:e,tags:t.tags})},{title:"Data",cell:t=>n(Qt,{content:t.data})}]}function Ja({store:e}){let{prefix:t="",type:o="",
tag:r=""}=W(),s=Ot("events",{store:e,prefix:t,type:o,tag:r}),l=!!(t||o||r),a=xe(null);return _e(()=>a.current?.reset(),[t,o,r]),n(X,{title:"Newest events",children:[n("form",{ref:a,class:"toolbar",onSubmit:c=>{
c.preventDefault();let p=pe(ft(c.currentTarget));p===pe({})?s.restart():de(p)},children:[n(R,{label:"Stream starts with",children:n("input",{name:"prefix",defaultValue:t,placeholder:"order-"})}),n(R,{
label:"Type",children:n("input",{name:"type",defaultValue:o})}),n(R,{label:"Tag",children:n("input",{name:"tag",defaultValue:r})}),n("button",{type:"submit",children:"Filter"}),l&&n("a",{href:F("/even\
ts",{store:e}),children:"Clear filters"})]}),(s.rows.length>0||s.next===null)&&n("div",{class:"events-table",children:n(ce,{label:"Events",columns:Wd(e),rows:s.rows,rowKey:c=>c.position,empty:l?"No ev\
ent matches.":"This store has no events."})}),n(kt,{scan:s}),!r&&s.rows.length>0&&n("p",{class:"hint",children:"Deleted and truncated events are listed until the store removes them."})]})}function Kd({stores:e,default:t}){let o=e.map(({name:s})=>s),{store:r=o.includes(t)?t:o[0]}=W();if(r===void 0)return n("p",{class:"empty",children:["No event stores found. The first event creates one:",
" ",n("code",{children:["echo '","{}","' | kontiki event append order-1 --type OrderPlaced"]})]});let i=e.find(({name:s})=>s===r);return n(v,{children:[n("form",{class:"toolbar",onSubmit:s=>{s.preventDefault(),
de(F("/stream",{store:r,name:ft(s.currentTarget).name}))},children:[n(R,{label:"Store",children:n("select",{value:r,onChange:s=>de(F("/events",{store:s.currentTarget.value})),children:(i?o:[r,...o]).map(
s=>n("option",{value:s,children:s},s))})}),n(R,{label:"Stream name",children:n("input",{name:"name",type:"search",required:!0,placeholder:"order-17"})}),n("button",{type:"submit",class:"primary",children:"\
Open stream"})]}),n(Vt,{children:i?.can.read===!1?n("p",{class:"caution",children:["Viewing events requires permission to read the topic ",n(x,{name:r}),"."]}):n(Ja,{store:r})})]})}function Za(){let e=ie(
"events/stores",{},{intervalMs:1e4});return n(me,{title:"Events",children:n(fe,{state:e,children:t=>n(Kd,{...t})})})}var Ss=16<<20;function Do({label:e="Body",allowsTombstone:t}){return n(v,{children:[n(R,{label:e,children:n("textarea",{name:"value",rows:6,spellcheck:!1})}),n(R,{label:"File",hint:`Sent instead of te\
xt. At most ${be(Ss)}.`,children:n("input",{name:"file",type:"file"})}),t&&n("label",{children:[n("input",{name:"tombstone",type:"checkbox"})," Tombstone (null)"]}),n(R,{label:"Key",children:n("input",
{name:"key",autocomplete:"off"})}),n(R,{label:"Headers",hint:"One name=value per line.",children:n("textarea",{name:"headers",rows:2,spellcheck:!1})})]})}function zd(e){return e.split(/\r?\n/).filter(
o=>o.trim()!=="").map(o=>{let r=o.indexOf("=");if(r<1)throw new Error(`The header ${JSON.stringify(o)} is not name=value.`);return[o.slice(0,r).trim(),o.slice(r+1)]})}function Qd(e){if(e.size>Ss)throw new Error(
`The file has ${e.size} bytes; the limit is ${Ss}.`);return new Promise((t,o)=>{let r=new FileReader;r.onload=()=>t(String(r.result).split(",")[1]??""),r.onerror=()=>o(new Error("The file cannot be re\
ad. Choose it again.")),r.readAsDataURL(e.slice())})}async function Fo(e,t){let o=t.querySelector("[name=file]")?.files?.[0],i=[e.value&&"text",o&&"a file",e.tombstone&&"a tombstone"].filter(Boolean);
if(i.length>1)throw new Error(`Send either ${i.join(" or ")}.`);let s={key:e.key||null,headers:zd(e.headers??"")};return o?{...s,value_base64:await Qd(o)}:{...s,value:e.tombstone?null:e.value??""}}var gr={direct:"the bindings whose key equals the routing key",topic:"the bindings whose pattern matches the routing key",fanout:"all bindings",headers:"the bindings whose arguments match the headers",
"consistent-hash":"one binding, chosen by consistent hashing","modulus-hash":"one binding, chosen by the hash of the routing key",random:"one binding, chosen at random"},Oo=e=>e.kind.split(" ")[0],hn=(e,t)=>e.
exchanges.find(o=>o.name===t),jt=({kind:e,name:t})=>`${e} ${t}`,fr=e=>JSON.stringify([e.source,jt(e.to),e.is_alternate]);function jd(e){let{key:t,filter:o,is_suspended:r}=e;return[t,e.arguments,o&&`if\
 ${o}`,r&&"suspended"].filter(s=>!!s)}function Xa(e,t){let o=new Map,r=s=>{let l=o.get(fr(s))??{...s,labels:[],isTaken:!1};return o.set(fr(s),l),l};for(let s of e.bindings){let{source:l,to:a}=s;r({source:l,
to:a,is_alternate:!1}).labels.push(...jd(s))}for(let{name:s,alternate:l}of e.exchanges)l===null||!hn(e,l)||r({source:s,to:{kind:"exchange",name:l},is_alternate:!0});let i=(t?.steps??[]).filter(s=>!o.has(
fr(s))).map(r);for(let s of t?.steps??[])r(s).isTaken=!0;return[...new Set([...i,...o.values()])]}var ec={direct:"Must equal the routing key.",topic:"A pattern: * matches one word, # zero or more.","consistent-hash":"The weight, from 1 to 1,000."};function tc({exchange:{name:e},isAllowed:t}){let{key:o}=W();
return n(ge,{label:"Publish a message",confirm:"Publish",isAllowed:t,onSubmit:async(i,s)=>{let l={name:e,routing_key:i.routing_key,message:await Fo(i,s)},{copies:a,ids:c}=await re("exchange/publish",l);
return a===0?n("p",{class:"caution",children:"The message was unroutable and was dropped."}):n(v,{children:[n("p",{children:["Stored in ",K(a,"destination"),":"]}),n("ul",{class:"exchange-ids",children:[
c.map(p=>n("li",{children:n("a",{href:F("/messages",{id:p}),children:["Message ",p]})},p)),a>c.length&&n("li",{children:K(a-c.length,"other")})]})]})},children:[n(R,{label:"Routing key",children:n("in\
put",{name:"routing_key",defaultValue:o,autocomplete:"off"})}),n(Do,{})]})}function nc({exchange:e,isAllowed:t}){let o=Oo(e),r=e.name.match(/^vhost:[^:]*:/)?.[0];return n(ge,{label:"Add binding",confirm:"\
Bind",isAllowed:t,onSubmit:async s=>{let{created:l}=await re("exchange/bind",{source:e.name,to:{kind:s.kind,name:s.name},key:s.key,is_nats:"is_nats"in s,arguments:s.arguments,filter:s.filter.trim()||null,
filter_kind:s.filter_kind});return l?void 0:"This binding already exists."},children:[n(R,{label:"Destination type",children:n("select",{name:"kind",children:[n("option",{children:"queue"}),n("option",
{children:"exchange"}),n("option",{children:"topic"})]})}),n(R,{label:"Destination name",children:n("input",{name:"name",defaultValue:r,required:!0,autocomplete:"off"})}),ec[o]&&n(R,{label:"Binding ke\
y",hint:ec[o],children:n("input",{name:"key",autocomplete:"off"})}),o==="topic"&&n("label",{children:[n("input",{name:"is_nats",type:"checkbox"})," NATS syntax: a final > matches one or more words"]}),
o==="headers"&&n(R,{label:"Arguments",hint:"One name=value per line. With x-match=any, one must match.",children:n("textarea",{name:"arguments",rows:3,spellcheck:!1})}),n(R,{label:"Filter",hint:"Optio\
nal, such as body.price > 100.",children:n("textarea",{name:"filter",rows:2,spellcheck:!1})}),n(R,{label:"Filter language",children:n("select",{name:"filter_kind",children:[n("option",{value:"cel",children:"\
CEL"}),n("option",{value:"policy_on_headers",children:"SNS filter policy on the headers"}),n("option",{value:"policy_on_body",children:"SNS filter policy on the body"})]})})]})}function oc({binding:e,
from:t}){let{id:o,source:r,to:i,key:s,filter:l}=e,a=async()=>{await re("exchange/unbind",{source:r,id:o})};return n(ge,{label:"Unbind",isAllowed:e.can_unbind,isDestructive:!0,onSubmit:a,children:[n("p",
{children:["Exchange ",n(x,{name:r})," will stop routing to ",i.kind," ",n(x,{name:i.name})," by this binding. Stored messages are kept."]}),n(Be,{facts:[["Key",s||void 0],["Arguments",e.arguments||void 0],
["Filter",l??void 0]]}),t?.bindings===1&&t.options.includes("auto-delete")&&n("p",{class:"caution",children:"This is its last binding, so the exchange is deleted too."})]})}function rc({exchange:{name:e,
bindings:t},isAllowed:o}){return n(ge,{label:"Delete exchange",title:"Delete exchange",isAllowed:o,isDestructive:!0,typeName:e,onSubmit:async()=>{await re("exchange/delete",{name:e}),de("/exchanges")},
children:n("p",{children:["This deletes the exchange, its ",K(t,"binding")," and all bindings to it. Publishing to it will fail. Queues keep their messages."]})})}var xs=5,Yd=[{title:"To",cell:({to:e,is_suspended:t})=>n(v,{children:[n("span",{class:"kind",children:e.kind})," ",n(x,{name:e.name,page:`/${e.kind}`}),t&&n(oe,{notes:[{level:"warning",text:"queue was\
 deleted"}]})]})},{title:"From",cell:({source:e})=>n(x,{name:e,page:"/exchange"})},{title:"Key",cell:({key:e,is_nats:t})=>n(v,{children:[n(x,{name:e}),t&&n(oe,{notes:[{level:"plain",text:"(NATS)"}]})]})},
{title:"Arguments",cell:e=>n(x,{name:e.arguments})},{title:"Filter",cell:({filter:e})=>n(x,{name:e??""})}];function ic({graph:e,isSearching:t}){let o={title:"Action",cell:r=>n(oc,{binding:r,from:hn(e,
r.source)})};return n(ce,{label:"Bindings",columns:[...Yd,o],rows:e.bindings,rowKey:r=>r.id,empty:t?"Nothing matches.":"No bindings to show. Add one to route messages."})}function sc({name:e,graph:t,isSearching:o}){
let r=a=>t.bindings.filter(c=>c.source===a).length,i=t.exchanges.filter(a=>r(a.name)<a.bindings),s=i.find(a=>a.name===e),l=i.filter(a=>a!==s);return n("div",{role:"status",children:[s&&n("p",{class:"h\
int",children:["Showing ",k(r(e))," of this exchange's ",K(s.bindings,"binding"),".",!o&&" Search for the others; only those that you may describe are shown."]}),l.length>0&&n("p",{class:"hint",children:[
"Further bindings are on the pages of"," ",l.slice(0,xs).map((a,c)=>n("span",{children:[c>0&&", ",n(x,{name:a.name,page:"/exchange"})]},a.name)),l.length>xs&&` and ${K(l.length-xs,"other")}`,"."]}),t.
has_more_sources&&n("p",{class:"hint",children:"More exchanges route here. Search for them."}),t.is_search_incomplete&&n("p",{class:"caution",children:["There are too many bindings to search them all.\
 List them with"," ",n("code",{children:"kontiki exchange bindings"}),"."]})]})}var ks=14,ti=36,Jd=156,lc=46,hr=12,Zd=32,Xd=8,ef=24,tf=6.7,ac=3;function uc(e,t){let o=[...e];return o.length>t&&o.splice(t/3,o.length-t+1,"\u2026"),o.join("")}function nf({labels:e,is_alternate:t}){return t?
["if no match"]:(e.length>ac?[...e.slice(0,ac-1),"\u2026"]:e).map(r=>uc(r,ef))}var Ns=(e,t=!1)=>({target:e,text:uc(e.name,Zd),isRepeat:t,x:0,y:0,width:0,height:0,arrows:[]});function cc(e,t,o){o.arrows.
push({link:t,from:e,lines:nf(t),y:0})}function of(e,t){let o=Ns({kind:"exchange",name:e}),r=new Set([jt(o.target)]),i=[];for(let l=[o];l.length>0;){i.push(l);let a=new Map;for(let c of l.filter(p=>p.target.
kind==="exchange"&&!p.isRepeat))for(let p of t.filter(({source:d})=>d===c.target.name)){let d=jt(p.to),g=a.get(d)??Ns(p.to,r.has(d));a.set(d,g),r.add(d),cc(c,p,g)}l=[...a.values()]}let s=new Map;for(let l of t.
filter(({to:a})=>jt(a)===jt(o.target))){let a={kind:"exchange",name:l.source};if(r.has(jt(a)))continue;let c=s.get(l.source)??Ns(a);s.set(l.source,c),cc(c,l,o)}return s.size>0?[[...s.values()],...i]:i}
function rf(e,t,o,r){let i=0;for(let s of e.arrows)i+=Math.max(s.lines.length*ks+6,i>0?12:lc/2),s.y=o+i;Object.assign(e,{x:t,y:o,width:r,height:Math.max(lc,i+10)})}function mc(e,t){let o=of(e,t),r=hr;
for(let[l,a]of o.entries()){let c=a.flatMap(_=>_.arrows.flatMap(b=>b.lines)),p=Math.max(0,...c.map(_=>_.length));l>0&&(r+=ti+Math.ceil(p*tf)+16);let d=Math.max(Jd,...a.map(_=>_.text.length*Xd+20)),g=hr;
for(let _ of a)rf(_,r,Math.max(g,_.arrows[0]?.from.y??0),d),g=_.y+_.height+hr;r+=d}let i=o.flat(),s=Math.max(...i.map(l=>l.y+l.height));return{boxes:i,width:r+hr,height:s+hr}}function sf({arrow:e,x:t}){let{link:o,from:r,lines:i,y:s}=e,[l,a]=[r.x+r.width,r.y+r.height/2],[c,p]=[l+ti/2,l+ti],d=["exchange-arrow",o.isTaken&&"taken",o.is_alternate&&"alternate"];return n("g",{class:d.
filter(Boolean).join(" "),children:[o.labels.length>0&&n("title",{children:o.labels.join(`
`)}),n("path",{d:`M${l} ${a} C${c} ${a} ${c} ${s} ${p} ${s} H${t-6}`}),n("polygon",{points:`${t},${s} ${t-8},${s-4} ${t-8},${s+4}`}),i.map((g,_)=>n("text",{x:p+2,y:s-5-(i.length-1-_)*ks,children:g},_))]})}
function lf({box:e,graph:t,isCurrent:o,isReached:r}){let{target:i,text:s,x:l,y:a,width:c,height:p,isRepeat:d}=e,g=i.kind==="exchange"?hn(t,i.name):void 0,_=g?`${Oo(g)} exchange`:i.kind,b=d?`${i.kind},\
 repeated`:_,w=["exchange-box",o&&"current",r&&"taken",d&&"repeat"];return n("g",{children:[n("title",{children:i.name}),n("a",{class:w.filter(Boolean).join(" "),href:F(`/${i.kind}`,{name:i.name}),children:[
n("rect",{x:l,y:a,width:c,height:p,rx:i.kind==="exchange"?16:3}),n("text",{x:l+c/2,y:a+p/2-2,children:[s," "]}),n("text",{class:"caption",x:l+c/2,y:a+p/2+14,children:r?`\u2713 ${b}`:b})]})]})}function pc({
name:e,graph:t,path:o}){let{boxes:r,width:i,height:s}=mc(e,Xa(t,o)),l=r.flatMap(a=>a.arrows.map(c=>({arrow:c,x:a.x})));return l.sort((a,c)=>Number(a.arrow.link.isTaken)-Number(c.arrow.link.isTaken)),n(
"section",{class:"exchange-diagram","aria-label":"Diagram",tabIndex:0,children:n("svg",{width:i,height:s,children:[l.map(({arrow:a,x:c})=>n(sf,{arrow:a,x:c},fr(a.link))),r.map(a=>{let{target:c,isRepeat:p}=a,
d=c.kind==="exchange"&&c.name===e&&!p,g=a.arrows.some(({link:b})=>b.isTaken),_=`${a.x} ${jt(c)}`;return n(lf,{box:a,graph:t,isCurrent:d,isReached:g},_)})]})})}var af=7e3,cf=new Error("This message is too long to try. Keep only the parts that filters read."),dc={key:null,headers:null,body:null,try:null},uf=20;function fc({isActive:e}){let{key:t="",headers:o="",
body:r=""}=W(),[i,s]=B();return n("form",{class:"exchange-trial",onSubmit:a=>{a.preventDefault();let c=ft(a.currentTarget),p=pe({...c,try:c.key?null:1}),d=p.length<=af;s(d?void 0:cf),de(d?p:pe(dc),{replace:!0})},
children:[n("div",{class:"toolbar",children:[n(R,{label:"Routing key",children:n("input",{name:"key",defaultValue:t,autocomplete:"off"})}),n("button",{type:"submit",class:"primary",children:"Try"}),e&&
n("a",{href:pe(dc),onClick:a=>a.currentTarget.closest("form")?.reset(),children:"Clear"})]}),n("details",{open:o!==""||r!==""||!!i||void 0,children:[n("summary",{children:"Headers and body"}),n("div",
{class:"pair",children:[n(R,{label:"Headers",hint:"One name=value per line.",children:n("textarea",{name:"headers",defaultValue:o})}),n(R,{label:"Body",hint:"For filters. It becomes part of this page'\
s URL.",children:n("textarea",{name:"body",defaultValue:r})})]})]}),n(Ue,{error:i})]})}function mf({path:e}){let t=e.steps.map(({to:r})=>r).filter(({kind:r})=>r!=="exchange"),o=[...new Map(t.map(r=>[jt(
r),r])).values()].slice(0,uf);return e.destinations===0?e.has_hidden?null:n("p",{class:"caution",children:[n("strong",{children:"Unroutable."})," The message would reach no queue. It would be dropped,\
 or refused if published as mandatory."]}):n("p",{class:"card",children:[n("strong",{children:["Reaches ",K(e.destinations,"destination"),":"]})," ",o.map((r,i)=>n("span",{children:[i>0&&", ",r.kind,"\
 ",n(x,{name:r.name,page:`/${r.kind}`})]},jt(r))),e.destinations>o.length&&` and ${k(e.destinations-o.length)} more`]})}function gc({graph:e,path:t}){let o=t.steps.some(({source:i})=>hn(e,i)?.kind==="\
random"),r=t.steps.filter(i=>i.is_alternate);return n(v,{children:[n(mf,{path:t}),r.map(({source:i,to:s})=>n("p",{class:"caution",children:["No binding of ",n(x,{name:i})," matches, so the message goe\
s to the alternate exchange ",n(x,{name:s.name}),"."]},i)),t.has_hidden&&n("p",{class:"caution",children:"The path continues to a destination that you may not describe."}),!!t.filter_errors&&n("p",{class:"\
caution",children:[K(t.filter_errors??0,"filter")," could not be evaluated and did not match. Add the headers or body that filters read."]}),t.is_truncated&&n("p",{class:"caution",children:["The diagr\
am marks only the first ",K(t.steps.length,"step"),". The message also reaches destinations without a mark."]}),o&&n("p",{class:"hint",children:"A random exchange can choose differently for each messa\
ge."})]})}var hc=1e4;function pf({exchange:e,graph:t}){let{alternate:o,options:r}=e;return n(v,{children:[n("p",{class:"hint",children:["Routes to ",gr[Oo(e)],".",o!==null&&n(v,{children:[" ","If none matches, \
the message goes to ",n(x,{name:o,page:"/exchange"}),"."]}),r.includes("internal")&&" Clients cannot publish to it directly."]}),o!==null&&!hn(t,o)&&n("p",{class:"caution",children:"The alternate exch\
ange does not exist, or you may not describe it."})]})}function df({name:e,graph:t}){let{key:o,headers:r,body:i,try:s,search:l}=W(),a=!!(o||r||i||s),p=ie(a?"exchange/route":null,{name:e,key:o,headers:r,
body:i},{intervalMs:hc}),d=!!l;return n(v,{children:[n(X,{title:"Where would a message go?",children:[n(fc,{isActive:a}),n(Ue,{error:p.error}),n("div",{role:"status",children:[p.data&&n(gc,{graph:t,path:p.
data}),a&&!p.data&&!p.error&&n("p",{class:"hint loading",children:"Routing\u2026"})]}),n(pc,{name:e,graph:t,path:p.data}),n(sc,{name:e,graph:t,isSearching:d})]}),n(X,{title:"Bindings",children:[n(kn,{
label:"Search bindings by name or key"}),n(ic,{graph:t,isSearching:d})]})]})}function bc(){let{name:e="",search:t}=W(),r=ie("exchange",{name:e,search:t},{intervalMs:t?0:hc,keepsData:!0}),i=r.data&&hn(
r.data,e),s=r.data?.can,a=(i?[i.kind,...i.options]:[]).map(p=>({level:"notice",text:p})),c=i&&s&&n(v,{children:[!i.options.includes("internal")&&n(tc,{exchange:i,isAllowed:s.publish}),n(nc,{exchange:i,
isAllowed:s.bind}),n(rc,{exchange:i,isAllowed:s.delete})]});return n(me,{kind:"Exchange",title:e,notes:a,actions:c,children:n(fe,{state:r,children:p=>n(v,{children:[i&&n(pf,{exchange:i,graph:p}),n(df,
{name:e,graph:p})]})})})}var _c=[["internal","Internal: only other exchanges can route to it"],["auto_delete","Auto-delete: deleted with its last binding"],["delayed","Delayed: applies the header x-delay"]];function ff(){let[
e,t]=B("direct");return n(v,{children:[n(R,{label:"Name",children:n("input",{name:"name",required:!0,autocomplete:"off"})}),n(R,{label:"Type",hint:`Routes to ${gr[e]}.`,children:n("select",{name:"kind",
onChange:o=>t(o.currentTarget.value),children:Object.keys(gr).map(o=>n("option",{children:o},o))})}),e==="consistent-hash"&&n(R,{label:"Hash header",hint:"Optional. Hashed instead of the routing key.",
children:n("input",{name:"hash_header",autocomplete:"off"})}),n(R,{label:"Alternate exchange",hint:"Optional. Receives messages that match no binding.",children:n("input",{name:"alternate",autocomplete:"\
off"})}),_c.map(([o,r])=>n("div",{children:n("label",{children:[n("input",{name:o,type:"checkbox"})," ",r]})},o))]})}async function gf(e){let{name:t,kind:o}=e;await re("exchange/create",{name:t,kind:o,
hash_header:e.hash_header||null,alternate:e.alternate||null,...Object.fromEntries(_c.map(([r])=>[r,r in e]))}),de(F("/exchange",{name:t}))}function yc(){return n(ge,{label:"Create exchange",confirm:"C\
reate",onSubmit:gf,children:n(ff,{})})}var hf=[{title:"Exchange",sort:"name",cell:({name:e})=>n(x,{name:e,page:"/exchange"})},{title:"Type",cell:({kind:e,options:t})=>[e,...t].join(", ")},{title:"Alternate",hint:"Receives the messages that\
 match no binding",cell:({alternate:e})=>e&&n(x,{name:e,page:"/exchange"})},{title:"Bindings",sort:"-bindings",isNumber:!0,cell:e=>k(e.bindings)}];function vc(){return n(me,{title:"Exchanges",actions:n(
yc,{}),children:[n("p",{class:"hint",children:"An exchange routes each message to the queues whose bindings match. Open one to see its bindings and try a routing key."}),n(Ze,{path:"exchanges",intervalMs:1e4,
label:"Exchanges",columns:hf,rowKey:e=>e.name,empty:n(v,{children:["No exchanges. Create one here, or with ",n("code",{children:"kontiki exchange create NAME"}),". Built-in exchanges such as ",n(x,{name:"\
amq.topic",page:"/exchange"})," are listed once they have been bound."]})})]})}var bf="uplot",_f="u-hz",yf="u-vt",vf="u-title",wf="u-wrap",Sf="u-under",xf="u-over",Nf="u-axis",so="u-off",kf="u-select",Tf="u-cursor-x",Cf="u-cursor-y",Pf="u-cursor-pt",Af="u-legend",Vf="u-live",Ef="\
u-inline",Mf="u-series",Rf="u-marker",wc="u-label",Lf="u-value",_r="width",yr="height";var Sc="bottom",Io="left",Ts="right",Us="#000",xc=Us+"0",Cs="mousemove",Nc="mousedown",Ps="mouseup",kc="mouseenter",Tc="mouseleave",Cc="dblclick",Df="resize",Ff="scroll",Pc="change",si="dppxchange",Gs="\
--",Wo=typeof window<"u",Rs=Wo?document:null,Ho=Wo?window:null,Of=Wo?navigator:null,Ee,ni;function Ls(){let e=devicePixelRatio;Ee!=e&&(Ee=e,ni&&Fs(Pc,ni,Ls),ni=matchMedia(`(min-resolution: ${Ee-.001}d\
ppx) and (max-resolution: ${Ee+.001}dppx)`),lo(Pc,ni,Ls),Ho.dispatchEvent(new CustomEvent(si)))}function It(e,t){if(t!=null){let o=e.classList;!o.contains(t)&&o.add(t)}}function Ds(e,t){let o=e.classList;
o.contains(t)&&o.remove(t)}function Ge(e,t,o){e.style[t]=o+"px"}function rn(e,t,o,r){let i=Rs.createElement(e);return t!=null&&It(i,t),o?.insertBefore(i,r),i}function Yt(e,t){return rn("div",e,t)}var Ac=new WeakMap;
function bn(e,t,o,r,i){let s="translate("+t+"px,"+o+"px)",l=Ac.get(e);s!=l&&(e.style.transform=s,Ac.set(e,s),t<0||o<0||t>r||o>i?It(e,so):Ds(e,so))}var Vc=new WeakMap;function Ec(e,t,o){let r=t+o,i=Vc.
get(e);r!=i&&(Vc.set(e,r),e.style.background=t,e.style.borderColor=o)}var Mc=new WeakMap;function Rc(e,t,o,r){let i=t+""+o,s=Mc.get(e);i!=s&&(Mc.set(e,i),e.style.height=o+"px",e.style.width=t+"px",e.style.
marginLeft=r?-t/2+"px":0,e.style.marginTop=r?-o/2+"px":0)}var Ws={passive:!0},If={...Ws,capture:!0};function lo(e,t,o,r){t.addEventListener(e,o,r?If:Ws)}function Fs(e,t,o,r){t.removeEventListener(e,o,
Ws)}Wo&&Ls();function sn(e,t,o,r){let i;o=o||0,r=r||t.length-1;let s=r<=2147483647;for(;r-o>1;)i=s?o+r>>1:$t((o+r)/2),t[i]<e?o=i:r=i;return e-t[o]<=t[r]-e?o:r}function lu(e){return(o,r,i)=>{let s=-1,l=-1;
for(let a=r;a<=i;a++)if(e(o[a])){s=a;break}for(let a=i;a>=r;a--)if(e(o[a])){l=a;break}return[s,l]}}var au=e=>e!=null,cu=e=>e!=null&&e>0,ci=lu(au),$f=lu(cu);function Hf(e,t,o,r=0,i=!1){let s=i?$f:ci,l=i?
cu:au;[t,o]=s(e,t,o);let a=e[t],c=e[t];if(t>-1)if(r==1)a=e[t],c=e[o];else if(r==-1)a=e[o],c=e[t];else for(let p=t;p<=o;p++){let d=e[p];l(d)&&(d<a?a=d:d>c&&(c=d))}return[a??Fe,c??-Fe]}function ui(e,t,o,r){
let i=Fc(e),s=Fc(t);e==t&&(i==-1?(e*=o,t/=o):(e/=o,t*=o));let l=o==10?Pn:uu,a=i==1?$t:Jt,c=s==1?Jt:$t,p=a(l(rt(e))),d=c(l(rt(t))),g=qo(o,p),_=qo(o,d);return o==10&&(p<0&&(g=Oe(g,-p)),d<0&&(_=Oe(_,-d))),
r||o==2?(e=g*i,t=_*s):(e=fu(e,g),t=mi(t,_)),[e,t]}function Ks(e,t,o,r){let i=ui(e,t,o,r);return e==0&&(i[0]=0),t==0&&(i[1]=0),i}var zs=.1,Lc={mode:3,pad:zs},wr={pad:0,soft:null,mode:0},qf={min:wr,max:wr};
function li(e,t,o,r){return pi(o)?Dc(e,t,o):(wr.pad=o,wr.soft=r?0:null,wr.mode=r?3:0,Dc(e,t,qf))}function Pe(e,t){return e??t}function Bf(e,t,o){for(t=Pe(t,0),o=Pe(o,e.length-1);t<=o;){if(e[t]!=null)return!0;
t++}return!1}function Dc(e,t,o){let r=o.min,i=o.max,s=Pe(r.pad,0),l=Pe(i.pad,0),a=Pe(r.hard,-Fe),c=Pe(i.hard,Fe),p=Pe(r.soft,Fe),d=Pe(i.soft,-Fe),g=Pe(r.mode,0),_=Pe(i.mode,0),b=t-e,w=Pn(b),C=Tt(rt(e),
rt(t)),A=Pn(C),V=rt(A-w);(b<1e-24||V>10)&&(b=0,(e==0||t==0)&&(b=1e-24,g==2&&p!=Fe&&(s=0),_==2&&d!=-Fe&&(l=0)));let N=b||C||1e3,E=Pn(N),T=qo(10,$t(E)),Q=N*(b==0?e==0?.1:1:s),I=Oe(fu(e-Q,T/10),24),le=e>=
p&&(g==1||g==3&&I<=p||g==2&&I>=p)?p:Fe,te=Tt(a,I<le&&e>=le?le:ln(le,I)),z=N*(b==0?t==0?.1:1:l),U=Oe(mi(t+z,T/10),24),L=t<=d&&(_==1||_==3&&U>=d||_==2&&U<=d)?d:-Fe,j=ln(c,U>L&&t<=L?L:Tt(L,U));return te==
j&&te==0&&(j=100),[te,j]}var Uf=new Intl.NumberFormat(Wo?Of.language:"en-US"),Qs=e=>Uf.format(e),Ht=Math,ii=Ht.PI,rt=Ht.abs,$t=Ht.floor,ot=Ht.round,Jt=Ht.ceil,ln=Ht.min,Tt=Ht.max,qo=Ht.pow,Fc=Ht.sign,
Pn=Ht.log10,uu=Ht.log2,Gf=(e,t=1)=>Ht.sinh(e)*t,As=(e,t=1)=>Ht.asinh(e/t),Fe=1/0;function Oc(e){return(Pn((e^e>>31)-(e>>31))|0)+1}function Os(e,t,o){return ln(Tt(e,t),o)}function mu(e){return typeof e==
"function"}function we(e){return mu(e)?e:()=>e}var Wf=()=>{},pu=e=>e,du=(e,t)=>t,Kf=e=>null,Ic=e=>!0,$c=(e,t)=>e==t,zf=/\.\d*?(?=9{6,}|0{6,})/gm,ao=e=>{if(hu(e)||qn.has(e))return e;let t=`${e}`,o=t.match(
zf);if(o==null)return e;let r=o[0].length-1;if(t.indexOf("e-")!=-1){let[i,s]=t.split("e");return+`${ao(i)}e${s}`}return Oe(e,r)};function ro(e,t){return ao(Oe(ao(e/t))*t)}function mi(e,t){return ao(Jt(
ao(e/t))*t)}function fu(e,t){return ao($t(ao(e/t))*t)}function Oe(e,t=0){if(hu(e))return e;let o=10**t,r=e*o*(1+Number.EPSILON);return ot(r)/o}var qn=new Map;function gu(e){return((""+e).split(".")[1]||
"").length}function xr(e,t,o,r){let i=[],s=r.map(gu);for(let l=t;l<o;l++){let a=rt(l),c=Oe(qo(e,l),a);for(let p=0;p<r.length;p++){let d=e==10?+`${r[p]}e${l}`:r[p]*c,g=(l>=0?0:a)+(l>=s[p]?0:s[p]),_=e==
10?d:Oe(d,g);i.push(_),qn.set(_,g)}}return i}var Sr={},js=[],Bo=[null,null],Hn=Array.isArray,hu=Number.isInteger,Qf=e=>e===void 0;function Hc(e){return typeof e=="string"}function pi(e){let t=!1;if(e!=
null){let o=e.constructor;t=o==null||o==Object}return t}function jf(e){return e!=null&&typeof e=="object"}var Yf=Object.getPrototypeOf(Uint8Array),bu="__proto__";function Uo(e,t=pi){let o;if(Hn(e)){let r=e.
find(i=>i!=null);if(Hn(r)||t(r)){o=Array(e.length);for(let i=0;i<e.length;i++)o[i]=Uo(e[i],t)}else o=e.slice()}else if(e instanceof Yf)o=e.slice();else if(t(e)){o={};for(let r in e)r!=bu&&(o[r]=Uo(e[r],
t))}else o=e;return o}function et(e){let t=arguments;for(let o=1;o<t.length;o++){let r=t[o];for(let i in r)i!=bu&&(pi(e[i])?et(e[i],Uo(r[i])):e[i]=Uo(r[i]))}return e}var Jf=0,Zf=1,Xf=2;function eg(e,t,o){
for(let r=0,i,s=-1;r<t.length;r++){let l=t[r];if(l>s){for(i=l-1;i>=0&&e[i]==null;)e[i--]=null;for(i=l+1;i<o&&e[i]==null;)e[s=i++]=null}}}function tg(e,t){if(rg(e)){let l=e[0].slice();for(let a=1;a<e.length;a++)
l.push(...e[a].slice(1));return ig(l[0])||(l=og(l)),l}let o=new Set;for(let l=0;l<e.length;l++){let c=e[l][0],p=c.length;for(let d=0;d<p;d++)o.add(c[d])}let r=[Array.from(o).sort((l,a)=>l-a)],i=r[0].length,
s=new Map;for(let l=0;l<i;l++)s.set(r[0][l],l);for(let l=0;l<e.length;l++){let a=e[l],c=a[0];for(let p=1;p<a.length;p++){let d=a[p],g=Array(i).fill(void 0),_=t?t[l][p]:Zf,b=[];for(let w=0;w<d.length;w++){
let C=d[w],A=s.get(c[w]);C===null?_!=Jf&&(g[A]=C,_==Xf&&b.push(A)):g[A]=C}eg(g,b,i),r.push(g)}}return r}var ng=typeof queueMicrotask>"u"?e=>Promise.resolve().then(e):queueMicrotask;function og(e){let t=e[0],
o=t.length,r=Array(o);for(let s=0;s<r.length;s++)r[s]=s;r.sort((s,l)=>t[s]-t[l]);let i=[];for(let s=0;s<e.length;s++){let l=e[s],a=Array(o);for(let c=0;c<o;c++)a[c]=l[r[c]];i.push(a)}return i}function rg(e){
let t=e[0][0],o=t.length;for(let r=1;r<e.length;r++){let i=e[r][0];if(i.length!=o)return!1;if(i!=t){for(let s=0;s<o;s++)if(i[s]!=t[s])return!1}}return!0}function ig(e,t=100){let o=e.length;if(o<=1)return!0;
let r=0,i=o-1;for(;r<=i&&e[r]==null;)r++;for(;i>=r&&e[i]==null;)i--;if(i<=r)return!0;let s=Tt(1,$t((i-r+1)/t));for(let l=e[r],a=r+s;a<=i;a+=s){let c=e[a];if(c!=null){if(c<=l)return!1;l=c}}return!0}var _u=[
"January","February","March","April","May","June","July","August","September","October","November","December"],yu=["Sunday","Monday","Tuesday","Wednesday","Thursday","Friday","Saturday"];function vu(e){
return e.slice(0,3)}var sg=yu.map(vu),lg=_u.map(vu),ag={MMMM:_u,MMM:lg,WWWW:yu,WWW:sg};function br(e){return(e<10?"0":"")+e}function cg(e){return(e<10?"00":e<100?"0":"")+e}var ug={YYYY:e=>e.getFullYear(),
YY:e=>(e.getFullYear()+"").slice(2),MMMM:(e,t)=>t.MMMM[e.getMonth()],MMM:(e,t)=>t.MMM[e.getMonth()],MM:e=>br(e.getMonth()+1),M:e=>e.getMonth()+1,DD:e=>br(e.getDate()),D:e=>e.getDate(),WWWW:(e,t)=>t.WWWW[e.
getDay()],WWW:(e,t)=>t.WWW[e.getDay()],HH:e=>br(e.getHours()),H:e=>e.getHours(),h:e=>{let t=e.getHours();return t==0?12:t>12?t-12:t},AA:e=>e.getHours()>=12?"PM":"AM",aa:e=>e.getHours()>=12?"pm":"am",a:e=>e.
getHours()>=12?"p":"a",mm:e=>br(e.getMinutes()),m:e=>e.getMinutes(),ss:e=>br(e.getSeconds()),s:e=>e.getSeconds(),fff:e=>cg(e.getMilliseconds())};function Ys(e,t){t=t||ag;let o=[],r=/\{([a-z]+)\}|[^{]+/gi,
i;for(;i=r.exec(e);)o.push(i[0][0]=="{"?ug[i[1]]:i[0]);return s=>{let l="";for(let a=0;a<o.length;a++)l+=typeof o[a]=="string"?o[a]:o[a](s,t);return l}}var mg=new Intl.DateTimeFormat().resolvedOptions().
timeZone;function pg(e,t){let o;return t=="UTC"||t=="Etc/UTC"?o=new Date(+e+e.getTimezoneOffset()*6e4):t==mg?o=e:(o=new Date(e.toLocaleString("en-US",{timeZone:t})),o.setMilliseconds(e.getMilliseconds())),
o}var wu=e=>e%1==0,ai=[1,2,2.5,5],dg=xr(10,-32,0,ai),Su=xr(10,0,32,ai),fg=Su.filter(wu),io=dg.concat(Su),Js=`
`,xu="{YYYY}",qc=Js+xu,Nu="{M}/{D}",vr=Js+Nu,oi=vr+"/{YY}",ku="{aa}",gg="{h}:{mm}",$o=gg+ku,Bc=Js+$o,Uc=":{ss}",Re=null;function Tu(e){let t=e*1e3,o=t*60,r=o*60,i=r*24,s=i*30,l=i*365,c=(e==1?xr(10,0,3,
ai).filter(wu):xr(10,-3,0,ai)).concat([t,t*5,t*10,t*15,t*30,o,o*5,o*10,o*15,o*30,r,r*2,r*3,r*4,r*6,r*8,r*12,i,i*2,i*3,i*4,i*5,i*6,i*7,i*8,i*9,i*10,i*15,s,s*2,s*3,s*4,s*6,l,l*2,l*5,l*10,l*25,l*50,l*100]),
p=[[l,xu,Re,Re,Re,Re,Re,Re,1],[i*28,"{MMM}",qc,Re,Re,Re,Re,Re,1],[i,Nu,qc,Re,Re,Re,Re,Re,1],[r,"{h}"+ku,oi,Re,vr,Re,Re,Re,1],[o,$o,oi,Re,vr,Re,Re,Re,1],[t,Uc,oi+" "+$o,Re,vr+" "+$o,Re,Bc,Re,1],[e,Uc+"\
.{fff}",oi+" "+$o,Re,vr+" "+$o,Re,Bc,Re,1]];function d(g){return(_,b,w,C,A,V)=>{let N=[],E=A>=l,T=A>=s&&A<l,Q=g(w),I=Oe(Q*e,3),le=Vs(Q.getFullYear(),E?0:Q.getMonth(),T||E?1:Q.getDate()),te=Oe(le*e,3);
if(T||E){let z=T?A/s:0,U=E?A/l:0,L=I==te?I:Oe(Vs(le.getFullYear()+U,le.getMonth()+z,1)*e,3),j=new Date(ot(L/e)),O=j.getFullYear(),ne=j.getMonth();for(let ee=0;L<=C;ee++){let Se=Vs(O+U*ee,ne+z*ee,1),Z=Se-
g(Oe(Se*e,3));L=Oe((+Se+Z)*e,3),L<=C&&N.push(L)}}else{let z=A>=i?i:A,U=$t(w)-$t(I),L=te+U+mi(I-te,z);N.push(L);let j=g(L),O=j.getHours()+j.getMinutes()/o+j.getSeconds()/r,ne=A/r,ee=_.axes[b]._space,Se=V/
ee;for(;L=Oe(L+A,e==1?0:3),!(L>C);)if(ne>1){let Z=$t(Oe(O+ne,6))%24,ke=g(L).getHours()-Z;ke>1&&(ke=-1),L-=ke*r,O=(O+ne)%24;let Le=N[N.length-1];Oe((L-Le)/A,3)*Se>=.7&&N.push(L)}else N.push(L)}return N}}
return[c,p,d]}var[hg,bg,_g]=Tu(1),[yg,vg,wg]=Tu(.001);xr(2,-53,53,[1]);function Gc(e,t){return e.map(o=>o.map((r,i)=>i==0||i==8||r==null?r:t(i==1||o[8]==0?r:o[1]+r)))}function Wc(e,t){return(o,r,i,s,l)=>{
let a=t.find(w=>l>=w[0])||t[t.length-1],c,p,d,g,_,b;return r.map(w=>{let C=e(w),A=C.getFullYear(),V=C.getMonth(),N=C.getDate(),E=C.getHours(),T=C.getMinutes(),Q=C.getSeconds(),I=A!=c&&a[2]||V!=p&&a[3]||
N!=d&&a[4]||E!=g&&a[5]||T!=_&&a[6]||Q!=b&&a[7]||a[1];return c=A,p=V,d=N,g=E,_=T,b=Q,I(C)})}}function Sg(e,t){let o=Ys(t);return(r,i,s,l,a)=>i.map(c=>o(e(c)))}function Vs(e,t,o){return new Date(e,t,o)}
function Kc(e,t){return t(e)}var xg="{YYYY}-{MM}-{DD} {h}:{mm}{aa}";function zc(e,t){return(o,r,i,s)=>s==null?Gs:t(e(r))}function Ng(e,t){let o=e.series[t];return o.width?o.stroke(e,t):o.points.width?
o.points.stroke(e,t):null}function kg(e,t){return e.series[t].fill(e,t)}var Tg={show:!0,live:!0,isolate:!1,mount:Wf,markers:{show:!0,width:2,stroke:Ng,fill:kg,dash:"solid"},idx:null,idxs:null,values:[]};
function Cg(e,t){let o=e.cursor.points,r=Yt(),i=o.size(e,t);Ge(r,_r,i),Ge(r,yr,i);let s=i/-2;Ge(r,"marginLeft",s),Ge(r,"marginTop",s);let l=o.width(e,t,i);return l&&Ge(r,"borderWidth",l),r}function Pg(e,t){
let o=e.series[t].points;return o._fill||o._stroke}function Ag(e,t){let o=e.series[t].points;return o._stroke||o._fill}function Vg(e,t){return e.series[t].points.size}var Es=[0,0];function Eg(e,t,o){return Es[0]=
t,Es[1]=o,Es}function ri(e,t,o,r=!0){return i=>{i.button==0&&(!r||i.target==t)&&o(i)}}function Ms(e,t,o,r=!0){return i=>{(!r||i.target==t)&&o(i)}}var Mg={show:!0,x:!0,y:!0,lock:!1,move:Eg,points:{one:!1,
show:Cg,size:Vg,width:0,stroke:Ag,fill:Pg},bind:{mousedown:ri,mouseup:ri,click:ri,dblclick:ri,mousemove:Ms,mouseleave:Ms,mouseenter:Ms},drag:{setScale:!0,x:!0,y:!1,dist:0,uni:null,click:(e,t)=>{t.stopPropagation(),
t.stopImmediatePropagation()},_x:!1,_y:!1},focus:{dist:(e,t,o,r,i)=>r-i,prox:-1,bias:0},hover:{skip:[void 0],prox:null,bias:0},left:-10,top:-10,idx:null,dataIdx:null,idxs:null,event:null},Cu={show:!0,
stroke:"rgba(0,0,0,0.07)",width:2},Zs=et({},Cu,{filter:du}),Pu=et({},Zs,{size:10}),Au=et({},Cu,{show:!1}),Xs='12px system-ui, -apple-system, "Segoe UI", Roboto, "Helvetica Neue", Arial, "Noto Sans", s\
ans-serif, "Apple Color Emoji", "Segoe UI Emoji", "Segoe UI Symbol", "Noto Color Emoji"',Vu="bold "+Xs,Eu=1.5,Qc={show:!0,scale:"x",stroke:Us,space:50,gap:5,alignTo:1,size:50,labelGap:0,labelSize:30,labelFont:Vu,
side:2,grid:Zs,ticks:Pu,border:Au,font:Xs,lineGap:Eu,rotate:0},Rg="Value",Lg="Time",jc={show:!0,scale:"x",auto:!1,sorted:1,min:Fe,max:-Fe,idxs:[]};function Dg(e,t,o,r,i){return t.map(s=>s==null?"":Qs(
s))}function Fg(e,t,o,r,i,s,l){let a=[],c=qn.get(i)||0;o=l?o:Oe(mi(o,i),c);for(let p=o;p<=r;p=Oe(p+i,c))a.push(Object.is(p,-0)?0:p);return a}function Is(e,t,o,r,i,s,l){let a=[],c=e.scales[e.axes[t].scale].
log,p=c==10?Pn:uu,d=$t(p(o));i=qo(c,d),c==10&&(i=io[sn(i,io)]);let g=o,_=i*c;c==10&&(_=io[sn(_,io)]);do a.push(g),g=g+i,c==10&&!qn.has(g)&&(g=Oe(g,qn.get(i))),g>=_&&(i=g,_=i*c,c==10&&(_=io[sn(_,io)]));while(g<=
r);return a}function Og(e,t,o,r,i,s,l){let c=e.scales[e.axes[t].scale].asinh,p=r>c?Is(e,t,Tt(c,o),r,i):[c],d=r>=0&&o<=0?[0]:[];return(o<-c?Is(e,t,Tt(c,-r),-o,i):[c]).reverse().map(_=>-_).concat(d,p)}var Mu=/./,
Ig=/[12357]/,$g=/[125]/,Yc=/1/,$s=(e,t,o,r)=>e.map((i,s)=>t==4&&i==0||s%r==0&&o.test(i.toExponential()[i<0?1:0])?i:null);function Hg(e,t,o,r,i){let s=e.axes[o],l=s.scale,a=e.scales[l],c=e.valToPos,p=s.
_space,d=c(10,l),g=c(9,l)-d>=p?Mu:c(7,l)-d>=p?Ig:c(5,l)-d>=p?$g:Yc;if(g==Yc){let _=rt(c(1,l)-d);if(_<p)return $s(t.slice().reverse(),a.distr,g,Jt(p/_)).reverse()}return $s(t,a.distr,g,1)}function qg(e,t,o,r,i){
let s=e.axes[o],l=s.scale,a=s._space,c=e.valToPos,p=rt(c(1,l)-c(2,l));return p<a?$s(t.slice().reverse(),3,Mu,Jt(a/p)).reverse():t}function Bg(e,t,o,r){return r==null?Gs:t==null?"":Qs(t)}var Jc={show:!0,
scale:"y",stroke:Us,space:30,gap:5,alignTo:1,size:50,labelGap:0,labelSize:30,labelFont:Vu,side:3,grid:Zs,ticks:Pu,border:Au,font:Xs,lineGap:Eu,rotate:0};function Ug(e,t){let o=3+(e||1)*2;return Oe(o*t,
3)}function Gg(e,t){let{scale:o,idxs:r}=e.series[0],i=e._data[0],s=e.valToPos(i[r[0]],o,!0),l=e.valToPos(i[r[1]],o,!0),a=rt(l-s),c=e.series[t],p=a/(c.points.space*Ee);return r[1]-r[0]<=p}var Zc={scale:null,
auto:!0,sorted:0,min:Fe,max:-Fe},Ru=(e,t,o,r,i)=>i,Xc={show:!0,auto:!0,sorted:0,gaps:Ru,alpha:1,facets:[et({},Zc,{scale:"x"}),et({},Zc,{scale:"y"})]},eu={scale:"y",auto:!0,sorted:0,show:!0,spanGaps:!1,
gaps:Ru,alpha:1,points:{show:Gg,filter:null},values:null,min:Fe,max:-Fe,idxs:[],path:null,clip:null};function Wg(e,t,o,r,i){return o/10}var Lu={time:!0,auto:!0,distr:1,log:10,asinh:1,min:null,max:null,
dir:1,ori:0},Kg=et({},Lu,{time:!1,ori:1}),tu={};function Du(e,t){let o=tu[e];return o||(o={key:e,plots:[],sub(r){o.plots.push(r)},unsub(r){o.plots=o.plots.filter(i=>i!=r)},pub(r,i,s,l,a,c,p){for(let d=0;d<
o.plots.length;d++)o.plots[d]!=i&&o.plots[d].pub(r,i,s,l,a,c,p)}},e!=null&&(tu[e]=o)),o}var Go=1,Hs=2;function co(e,t,o){let r=e.mode,i=e.series[t],s=r==2?e._data[t]:e._data,l=e.scales,a=e.bbox,c=s[0],
p=r==2?s[1]:s[t],d=r==2?l[i.facets[0].scale]:l[e.series[0].scale],g=r==2?l[i.facets[1].scale]:l[i.scale],_=a.left,b=a.top,w=a.width,C=a.height,A=e.valToPosH,V=e.valToPosV;return d.ori==0?o(i,c,p,d,g,A,
V,_,b,w,C,fi,Ko,hi,Ou,$u):o(i,c,p,d,g,V,A,b,_,C,w,gi,zo,nl,Iu,Hu)}function el(e,t){let o=0,r=0,i=Pe(e.bands,js);for(let s=0;s<i.length;s++){let l=i[s];l.series[0]==t?o=l.dir:l.series[1]==t&&(l.dir==1?
r|=1:r|=2)}return[o,r==1?-1:r==2?1:r==3?2:0]}function zg(e,t,o,r,i){let s=e.mode,l=e.series[t],a=s==2?l.facets[1].scale:l.scale,c=e.scales[a];return i==-1?c.min:i==1?c.max:c.distr==3?c.dir==1?c.min:c.
max:0}function An(e,t,o,r,i,s){return co(e,t,(l,a,c,p,d,g,_,b,w,C,A)=>{let V=l.pxRound,N=p.dir*(p.ori==0?1:-1),E=p.ori==0?Ko:zo,T,Q;N==1?(T=o,Q=r):(T=r,Q=o);let I=V(g(a[T],p,C,b)),le=V(_(c[T],d,A,w)),
te=V(g(a[Q],p,C,b)),z=V(_(s==1?d.max:d.min,d,A,w)),U=new Path2D(i);return E(U,te,z),E(U,I,z),E(U,I,le),U})}function di(e,t,o,r,i,s){let l=null;if(e.length>0){l=new Path2D;let a=t==0?hi:nl,c=o;for(let g=0;g<
e.length;g++){let _=e[g];if(_[1]>_[0]){let b=_[0]-c;b>0&&a(l,c,r,b,r+s),c=_[1]}}let p=o+i-c,d=10;p>0&&a(l,c,r-d/2,p,r+s+d)}return l}function Qg(e,t,o){let r=e[e.length-1];r&&r[0]==t?r[1]=o:e.push([t,o])}
function tl(e,t,o,r,i,s,l){let a=[],c=e.length;for(let p=i==1?o:r;p>=o&&p<=r;p+=i)if(t[p]===null){let g=p,_=p;if(i==1)for(;++p<=r&&t[p]===null;)_=p;else for(;--p>=o&&t[p]===null;)_=p;let b=s(e[g]),w=_==
g?b:s(e[_]),C=g-i;b=l<=0&&C>=0&&C<c?s(e[C]):b;let V=_+i;w=l>=0&&V>=0&&V<c?s(e[V]):w,w>=b&&a.push([b,w])}return a}function nu(e){return e==0?pu:e==1?ot:t=>ro(t,e)}function Fu(e){let t=e==0?fi:gi,o=e==0?
(i,s,l,a,c,p)=>{i.arcTo(s,l,a,c,p)}:(i,s,l,a,c,p)=>{i.arcTo(l,s,c,a,p)},r=e==0?(i,s,l,a,c)=>{i.rect(s,l,a,c)}:(i,s,l,a,c)=>{i.rect(l,s,c,a)};return(i,s,l,a,c,p=0,d=0)=>{p==0&&d==0?r(i,s,l,a,c):(p=ln(p,
a/2,c/2),d=ln(d,a/2,c/2),t(i,s+p,l),o(i,s+a,l,s+a,l+c,p),o(i,s+a,l+c,s,l+c,d),o(i,s,l+c,s,l,d),o(i,s,l,s+a,l,p),i.closePath())}}var fi=(e,t,o)=>{e.moveTo(t,o)},gi=(e,t,o)=>{e.moveTo(o,t)},Ko=(e,t,o)=>{
e.lineTo(t,o)},zo=(e,t,o)=>{e.lineTo(o,t)},hi=Fu(0),nl=Fu(1),Ou=(e,t,o,r,i,s)=>{e.arc(t,o,r,i,s)},Iu=(e,t,o,r,i,s)=>{e.arc(o,t,r,i,s)},$u=(e,t,o,r,i,s,l)=>{e.bezierCurveTo(t,o,r,i,s,l)},Hu=(e,t,o,r,i,s,l)=>{
e.bezierCurveTo(o,t,i,r,l,s)};function qu(e){return(t,o,r,i,s)=>co(t,o,(l,a,c,p,d,g,_,b,w,C,A)=>{let{pxRound:V,points:N}=l,E,T;p.ori==0?(E=fi,T=Ou):(E=gi,T=Iu);let Q=Oe(N.width*Ee,3),I=(N.size-N.width)/
2*Ee,le=Oe(I*2,3),te=new Path2D,z=new Path2D,{left:U,top:L,width:j,height:O}=t.bbox;hi(z,U-le,L-le,j+le*2,O+le*2);let ne=ee=>{if(c[ee]!=null){let Se=V(g(a[ee],p,C,b)),Z=V(_(c[ee],d,A,w));E(te,Se+I,Z),
T(te,Se,Z,I,0,ii*2)}};if(s)s.forEach(ne);else for(let ee=r;ee<=i;ee++)ne(ee);return{stroke:Q>0?te:null,fill:te,clip:z,flags:Go|Hs}})}function Bu(e){return(t,o,r,i,s,l)=>{r!=i&&(s!=r&&l!=r&&e(t,o,r),s!=
i&&l!=i&&e(t,o,i),e(t,o,l))}}var jg=Bu(Ko),Yg=Bu(zo);function Uu(e){let t=Pe(e?.alignGaps,0);return(o,r,i,s)=>co(o,r,(l,a,c,p,d,g,_,b,w,C,A)=>{[i,s]=ci(c,i,s);let V=l.pxRound,N=O=>V(g(O,p,C,b)),E=O=>V(
_(O,d,A,w)),T,Q;p.ori==0?(T=Ko,Q=jg):(T=zo,Q=Yg);let I=p.dir*(p.ori==0?1:-1),le={stroke:new Path2D,fill:null,clip:null,band:null,gaps:null,flags:Go},te=le.stroke,z=!1;if(s-i>=C*4){let O=Y=>o.posToVal(
Y,p.key,!0),ne=null,ee=null,Se,Z,Ct,We=N(a[I==1?i:s]),ke=N(a[i]),Le=N(a[s]),ye=O(I==1?ke+1:Le-1);for(let Y=I==1?i:s;Y>=i&&Y<=s;Y+=I){let tt=a[Y],Ke=(I==1?tt<ye:tt>ye)?We:N(tt),Me=c[Y];Ke==We?Me!=null?
(Z=Me,ne==null?(T(te,Ke,E(Z)),Se=ne=ee=Z):Z<ne?ne=Z:Z>ee&&(ee=Z)):Me===null&&(z=!0):(ne!=null&&Q(te,We,E(ne),E(ee),E(Se),E(Z)),Me!=null?(Z=Me,T(te,Ke,E(Z)),ne=ee=Se=Z):(ne=ee=null,Me===null&&(z=!0)),We=
Ke,ye=O(We+I))}ne!=null&&ne!=ee&&Ct!=We&&Q(te,We,E(ne),E(ee),E(Se),E(Z))}else for(let O=I==1?i:s;O>=i&&O<=s;O+=I){let ne=c[O];ne===null?z=!0:ne!=null&&T(te,N(a[O]),E(ne))}let[L,j]=el(o,r);if(l.fill!=null||
L!=0){let O=le.fill=new Path2D(te),ne=l.fillTo(o,r,l.min,l.max,L),ee=E(ne),Se=N(a[i]),Z=N(a[s]);I==-1&&([Z,Se]=[Se,Z]),T(O,Z,ee),T(O,Se,ee)}if(!l.spanGaps){let O=[];z&&O.push(...tl(a,c,i,s,I,N,t)),le.
gaps=O=l.gaps(o,r,i,s,O),le.clip=di(O,p.ori,b,w,C,A)}return j!=0&&(le.band=j==2?[An(o,r,i,s,te,-1),An(o,r,i,s,te,1)]:An(o,r,i,s,te,j)),le})}function Jg(e){let t=Pe(e.align,1),o=Pe(e.ascDesc,!1),r=Pe(e.
alignGaps,0),i=Pe(e.extend,!1);return(s,l,a,c)=>co(s,l,(p,d,g,_,b,w,C,A,V,N,E)=>{[a,c]=ci(g,a,c);let T=p.pxRound,{left:Q,width:I}=s.bbox,le=ke=>T(w(ke,_,N,A)),te=ke=>T(C(ke,b,E,V)),z=_.ori==0?Ko:zo,U={
stroke:new Path2D,fill:null,clip:null,band:null,gaps:null,flags:Go},L=U.stroke,j=_.dir*(_.ori==0?1:-1),O=te(g[j==1?a:c]),ne=le(d[j==1?a:c]),ee=ne,Se=ne;i&&t==-1&&(Se=Q,z(L,Se,O)),z(L,ne,O);for(let ke=j==
1?a:c;ke>=a&&ke<=c;ke+=j){let Le=g[ke];if(Le==null)continue;let ye=le(d[ke]),Y=te(Le);t==1?z(L,ye,O):z(L,ee,Y),z(L,ye,Y),O=Y,ee=ye}let Z=ee;i&&t==1&&(Z=Q+I,z(L,Z,O));let[Ct,We]=el(s,l);if(p.fill!=null||
Ct!=0){let ke=U.fill=new Path2D(L),Le=p.fillTo(s,l,p.min,p.max,Ct),ye=te(Le);z(ke,Z,ye),z(ke,Se,ye)}if(!p.spanGaps){let ke=[];ke.push(...tl(d,g,a,c,j,le,r));let Le=p.width*Ee/2,ye=o||t==1?Le:-Le,Y=o||
t==-1?-Le:Le;ke.forEach(tt=>{tt[0]+=ye,tt[1]+=Y}),U.gaps=ke=p.gaps(s,l,a,c,ke),U.clip=di(ke,_.ori,A,V,N,E)}return We!=0&&(U.band=We==2?[An(s,l,a,c,L,-1),An(s,l,a,c,L,1)]:An(s,l,a,c,L,We)),U})}function ou(e,t,o,r,i,s,l=Fe){
if(e.length>1){let a=null;for(let c=0,p=1/0;c<e.length;c++)if(t[c]!==void 0){if(a!=null){let d=rt(e[c]-e[a]);d<p&&(p=d,l=rt(o(e[c],r,i,s)-o(e[a],r,i,s)))}a=c}}return l}function Zg(e){e=e||Sr;let t=Pe(
e.size,[.6,Fe,1]),o=e.align||0,r=e.gap||0,i=e.radius;i=i==null?[0,0]:typeof i=="number"?[i,0]:i;let s=we(i),l=1-t[0],a=Pe(t[1],Fe),c=Pe(t[2],1),p=Pe(e.disp,Sr),d=Pe(e.each,b=>{}),{fill:g,stroke:_}=p;return(b,w,C,A)=>co(
b,w,(V,N,E,T,Q,I,le,te,z,U,L)=>{let j=V.pxRound,O=o,ne=r*Ee,ee=a*Ee,Se=c*Ee,Z,Ct;T.ori==0?[Z,Ct]=s(b,w):[Ct,Z]=s(b,w);let We=T.dir*(T.ori==0?1:-1),ke=T.ori==0?hi:nl,Le=T.ori==0?d:(q,Ie,nt,bo,Gn,cn,Wn)=>{
d(q,Ie,nt,Gn,bo,Wn,cn)},ye=Pe(b.bands,js).find(q=>q.series[0]==w),Y=ye!=null?ye.dir:0,tt=V.fillTo(b,w,V.min,V.max,Y),yt=j(le(tt,Q,L,z)),Ke,Me,Xt,Et=U,Qe=j(V.width*Ee),an=!1,_n=null,qt=null,Mn=null,fo=null;
g!=null&&(Qe==0||_!=null)&&(an=!0,_n=g.values(b,w,C,A),qt=new Map,new Set(_n).forEach(q=>{q!=null&&qt.set(q,new Path2D)}),Qe>0&&(Mn=_.values(b,w,C,A),fo=new Map,new Set(Mn).forEach(q=>{q!=null&&fo.set(
q,new Path2D)})));let{x0:go,size:Yo}=p;if(go!=null&&Yo!=null){O=1,N=go.values(b,w,C,A),go.unit==2&&(N=N.map(nt=>b.posToVal(te+nt*U,T.key,!0)));let q=Yo.values(b,w,C,A);Yo.unit==2?Me=q[0]*U:Me=I(q[0],T,
U,te)-I(0,T,U,te),Et=ou(N,E,I,T,U,te,Et),Xt=Et-Me+ne}else Et=ou(N,E,I,T,U,te,Et),Xt=Et*l+ne,Me=Et-Xt;Xt<1&&(Xt=0),Qe>=Me/2&&(Qe=0),Xt<5&&(j=pu);let Cr=Xt>0,Bn=Et-Xt-(Cr?Qe:0);Me=j(Os(Bn,Se,ee)),Ke=(O==
0?Me/2:O==We?0:Me)-O*We*((O==0?ne/2:0)+(Cr?Qe/2:0));let vt={stroke:null,fill:null,clip:null,band:null,gaps:null,flags:0},ho=an?null:new Path2D,yn=null;if(ye!=null)yn=b.data[ye.series[1]];else{let{y0:q,
y1:Ie}=p;q!=null&&Ie!=null&&(E=Ie.values(b,w,C,A),yn=q.values(b,w,C,A))}let Un=Z*Me,he=Ct*Me;for(let q=We==1?C:A;q>=C&&q<=A;q+=We){let Ie=E[q];if(Ie==null)continue;if(yn!=null){let Pt=yn[q]??0;if(Ie-Pt==
0)continue;yt=le(Pt,Q,L,z)}let nt=T.distr!=2||p!=null?N[q]:q,bo=I(nt,T,U,te),Gn=le(Pe(Ie,tt),Q,L,z),cn=j(bo-Ke),Wn=j(Tt(Gn,yt)),Mt=j(ln(Gn,yt)),Bt=Wn-Mt;if(Ie!=null){let Pt=Ie<0?he:Un,en=Ie<0?Un:he;an?
(Qe>0&&Mn[q]!=null&&ke(fo.get(Mn[q]),cn,Mt+$t(Qe/2),Me,Tt(0,Bt-Qe),Pt,en),_n[q]!=null&&ke(qt.get(_n[q]),cn,Mt+$t(Qe/2),Me,Tt(0,Bt-Qe),Pt,en)):ke(ho,cn,Mt+$t(Qe/2),Me,Tt(0,Bt-Qe),Pt,en),Le(b,w,q,cn-Qe/
2,Mt,Me+Qe,Bt)}}return Qe>0?vt.stroke=an?fo:ho:an||(vt._fill=V.width==0?V._fill:V._stroke??V._fill,vt.width=0),vt.fill=an?qt:ho,vt})}function Xg(e,t){let o=Pe(t?.alignGaps,0);return(r,i,s,l)=>co(r,i,(a,c,p,d,g,_,b,w,C,A,V)=>{
[s,l]=ci(p,s,l);let N=a.pxRound,E=Z=>N(_(Z,d,A,w)),T=Z=>N(b(Z,g,V,C)),Q,I,le;d.ori==0?(Q=fi,le=Ko,I=$u):(Q=gi,le=zo,I=Hu);let te=d.dir*(d.ori==0?1:-1),z=E(c[te==1?s:l]),U=z,L=[],j=[];for(let Z=te==1?s:
l;Z>=s&&Z<=l;Z+=te)if(p[Z]!=null){let We=c[Z],ke=E(We);L.push(U=ke),j.push(T(p[Z]))}let O={stroke:e(L,j,Q,le,I,N),fill:null,clip:null,band:null,gaps:null,flags:Go},ne=O.stroke,[ee,Se]=el(r,i);if(a.fill!=
null||ee!=0){let Z=O.fill=new Path2D(ne),Ct=a.fillTo(r,i,a.min,a.max,ee),We=T(Ct);le(Z,U,We),le(Z,z,We)}if(!a.spanGaps){let Z=[];Z.push(...tl(c,p,s,l,te,E,o)),O.gaps=Z=a.gaps(r,i,s,l,Z),O.clip=di(Z,d.
ori,w,C,A,V)}return Se!=0&&(O.band=Se==2?[An(r,i,s,l,ne,-1),An(r,i,s,l,ne,1)]:An(r,i,s,l,ne,Se)),O})}function eh(e){return Xg(th,e)}function th(e,t,o,r,i,s){let l=e.length;if(l<2)return null;let a=new Path2D;
if(o(a,e[0],t[0]),l==2)r(a,e[1],t[1]);else{let c=Array(l),p=Array(l-1),d=Array(l-1),g=Array(l-1);for(let _=0;_<l-1;_++)d[_]=t[_+1]-t[_],g[_]=e[_+1]-e[_],p[_]=d[_]/g[_];c[0]=p[0];for(let _=1;_<l-1;_++)
p[_]===0||p[_-1]===0||p[_-1]>0!=p[_]>0?c[_]=0:(c[_]=3*(g[_-1]+g[_])/((2*g[_]+g[_-1])/p[_-1]+(g[_]+2*g[_-1])/p[_]),isFinite(c[_])||(c[_]=0));c[l-1]=p[l-2];for(let _=0;_<l-1;_++)i(a,e[_]+g[_]/3,t[_]+c[_]*
g[_]/3,e[_+1]-g[_]/3,t[_+1]-c[_+1]*g[_]/3,e[_+1],t[_+1])}return a}var qs=new Set;function ru(){for(let e of qs)e.syncRect(!0)}Wo&&(lo(Df,Ho,ru),lo(Ff,Ho,ru,!0),lo(si,Ho,()=>{bt.pxRatio=Ee}));var nh=Uu(),
oh=qu();function iu(e,t,o,r){return(r?[e[0],e[1]].concat(e.slice(2)):[e[0]].concat(e.slice(1))).map((s,l)=>Bs(s,l,t,o))}function rh(e,t){return e.map((o,r)=>r==0?{}:et({},t,o))}function Bs(e,t,o,r){return et(
{},t==0?o:r,e)}function Gu(e,t,o){return t==null?Bo:[t,o]}var ih=Gu;function sh(e,t,o){return t==null?Bo:li(t,o,zs,!0)}function Wu(e,t,o,r){return t==null?Bo:ui(t,o,e.scales[r].log,!1)}var lh=Wu;function Ku(e,t,o,r){
return t==null?Bo:Ks(t,o,e.scales[r].log,!1)}var ah=Ku;function ch(e,t,o,r,i){let s=Tt(Oc(e),Oc(t)),l=t-e,a=sn(i/r*l,o);do{let c=o[a],p=r*c/l;if(p>=i&&s+(c<5?qn.get(c):0)<=17)return[c,p]}while(++a<o.length);
return[0,0]}function su(e){let t,o;return e=e.replace(/(\d+)px/,(r,i)=>(t=ot((o=+i)*Ee))+"px"),[e,t,o]}function uh(e){e.show&&[e.font,e.labelFont].forEach(t=>{let o=Oe(t[2]*Ee,1);t[0]=t[0].replace(/[0-9.]+px/,
o+"px"),t[1]=o})}function bt(e,t,o){let r={mode:Pe(e.mode,1)},i=r.mode;function s(u,m,f,h){let y=m.valToPct(u);return h+f*(m.dir==-1?1-y:y)}function l(u,m,f,h){let y=m.valToPct(u);return h+f*(m.dir==-1?
y:1-y)}function a(u,m,f,h){return m.ori==0?s(u,m,f,h):l(u,m,f,h)}r.valToPosH=s,r.valToPosV=l;let c=!1;r.status=0;let p=r.root=Yt(bf);if(e.id!=null&&(p.id=e.id),It(p,e.class),e.title){let u=Yt(vf,p);u.
textContent=e.title}let d=rn("canvas"),g=r.ctx=d.getContext("2d"),_=Yt(wf,p);lo("click",_,u=>{u.target===w&&($e!=Po||ze!=Ao)&&ht.click(r,u)},!0);let b=r.under=Yt(Sf,_);_.appendChild(d);let w=r.over=Yt(
xf,_);e=Uo(e);let C=+Pe(e.pxAlign,1),A=nu(C);(e.plugins||[]).forEach(u=>{u.opts&&(e=u.opts(r,e)||e)});let V=e.ms||.001,N=r.series=i==1?iu(e.series||[],jc,eu,!1):rh(e.series||[null],Xc),E=r.axes=iu(e.axes||
[],Qc,Jc,!0),T=r.scales={},Q=r.bands=e.bands||[];Q.forEach(u=>{u.fill=we(u.fill||null),u.dir=Pe(u.dir,-1)});let I=i==2?N[1].facets[0].scale:N[0].scale,le={axes:Hp,series:Dp},te=(e.drawOrder||["axes","\
series"]).map(u=>le[u]);function z(u){let m=u.distr==3?f=>Pn(f>0?f:u.clamp(r,f,u.min,u.max,u.key)):u.distr==4?f=>As(f,u.asinh):u.distr==100?f=>u.fwd(f):f=>f;return f=>{let h=m(f),{_min:y,_max:S}=u,P=S-
y;return(h-y)/P}}function U(u){let m=T[u];if(m==null){let f=(e.scales||Sr)[u]||Sr;if(f.from!=null){U(f.from);let h=et({},T[f.from],f,{key:u});h.valToPct=z(h),T[u]=h}else{m=T[u]=et({},u==I?Lu:Kg,f),m.key=
u;let h=m.time,y=m.range,S=Hn(y);if((u!=I||i==2&&!h)&&(S&&(y[0]==null||y[1]==null)&&(y={min:y[0]==null?Lc:{mode:1,hard:y[0],soft:y[0]},max:y[1]==null?Lc:{mode:1,hard:y[1],soft:y[1]}},S=!1),!S&&pi(y))){
let P=y;y=(M,D,$)=>D==null?Bo:li(D,$,P)}m.range=we(y||(h?ih:u==I?m.distr==3?lh:m.distr==4?ah:Gu:m.distr==3?Wu:m.distr==4?Ku:sh)),m.auto=we(S?!1:m.auto),m.clamp=we(m.clamp||Wg),m._min=m._max=null,m.valToPct=
z(m)}}}U("x"),U("y"),i==1&&N.forEach(u=>{U(u.scale)}),E.forEach(u=>{U(u.scale)});for(let u in e.scales)U(u);let L=T[I],j=L.distr,O,ne;L.ori==0?(It(p,_f),O=s,ne=l):(It(p,yf),O=l,ne=s);let ee={};for(let u in T){
let m=T[u];(m.min!=null||m.max!=null)&&(ee[u]={min:m.min,max:m.max},m.min=m.max=null)}let Se=e.tzDate||(u=>new Date(ot(u/V))),Z=e.fmtDate||Ys,Ct=V==1?_g(Se):wg(Se),We=Wc(Se,Gc(V==1?bg:vg,Z)),ke=zc(Se,
Kc(xg,Z)),Le=[],ye=r.legend=et({},Tg,e.legend),Y=r.cursor=et({},Mg,{drag:{y:i==2}},e.cursor),tt=ye.show,yt=Y.show,Ke=ye.markers;ye.idxs=Le,Ke.width=we(Ke.width),Ke.dash=we(Ke.dash),Ke.stroke=we(Ke.stroke),
Ke.fill=we(Ke.fill);let Me,Xt,Et,Qe=[],an=[],_n,qt=!1,Mn={};if(ye.live){let u=N[1]?N[1].values:null;qt=u!=null,_n=qt?u(r,1,0):{_:0};for(let m in _n)Mn[m]=Gs}if(tt)if(Me=rn("table",Af,p),Et=rn("tbody",
null,Me),ye.mount(r,Me),qt){Xt=rn("thead",null,Me,Et);let u=rn("tr",null,Xt);rn("th",null,u);for(var fo in _n)rn("th",wc,u).textContent=fo}else It(Me,Ef),ye.live&&It(Me,Vf);let go={show:!0},Yo={show:!1};
function Cr(u,m){if(m==0&&(qt||!ye.live||i==2))return Bo;let f=[],h=rn("tr",Mf,Et,Et.childNodes[m]);It(h,u.class),u.show||It(h,so);let y=rn("th",null,h);if(Ke.show){let M=Yt(Rf,y);if(m>0){let D=Ke.width(
r,m);D&&(M.style.border=D+"px "+Ke.dash(r,m)+" "+Ke.stroke(r,m)),M.style.background=Ke.fill(r,m)}}let S=Yt(wc,y);u.label instanceof HTMLElement?S.appendChild(u.label):S.textContent=u.label,m>0&&(Ke.show||
(S.style.color=u.width>0?Ke.stroke(r,m):Ke.fill(r,m)),vt("click",y,M=>{if(Y._lock)return;zn(M);let D=N.indexOf(u);if((M.ctrlKey||M.metaKey)!=ye.isolate){let $=N.some((H,G)=>G>0&&G!=D&&H.show);N.forEach(
(H,G)=>{G>0&&mn(G,$?G==D?go:Yo:go,!0,Xe.setSeries)})}else mn(D,{show:!u.show},!0,Xe.setSeries)},!1),yo&&vt(kc,y,M=>{Y._lock||(zn(M),mn(N.indexOf(u),Eo,!0,Xe.setSeries))},!1));for(var P in _n){let M=rn(
"td",Lf,h);M.textContent="--",f.push(M)}return[h,f]}let Bn=new Map;function vt(u,m,f,h=!0){let y=Bn.get(m)||{},S=Y.bind[u](r,m,f,h);S&&(lo(u,m,y[u]=S),Bn.set(m,y))}function ho(u,m,f){let h=Bn.get(m)||
{};for(let y in h)(u==null||y==u)&&(Fs(y,m,h[y]),delete h[y]);u==null&&Bn.delete(m)}let yn=0,Un=0,he=0,q=0,Ie=0,nt=0,bo=Ie,Gn=nt,cn=he,Wn=q,Mt=0,Bt=0,Pt=0,en=0;r.bbox={};let Li=!1,Pr=!1,_o=!1,Kn=!1,Ar=!1,
Ut=!1;function Di(u,m,f){(f||u!=r.width||m!=r.height)&&xl(u,m),No(!1),_o=!0,Pr=!0,ko()}function xl(u,m){r.width=yn=he=u,r.height=Un=q=m,Ie=nt=0,Pp(),Ap();let f=r.bbox;Mt=f.left=ro(Ie*Ee,.5),Bt=f.top=ro(
nt*Ee,.5),Pt=f.width=ro(he*Ee,.5),en=f.height=ro(q*Ee,.5)}let kp=3;function Tp(){let u=!1,m=0;for(;!u;){m++;let f=Ip(m),h=$p(m);u=m==kp||f&&h,u||(xl(r.width,r.height),Pr=!0)}}function Cp({width:u,height:m}){
Di(u,m)}r.setSize=Cp;function Pp(){let u=!1,m=!1,f=!1,h=!1;E.forEach((y,S)=>{if(y.show&&y._show){let{side:P,_size:M}=y,D=P%2,$=y.label!=null?y.labelSize:0,H=M+$;H>0&&(D?(he-=H,P==3?(Ie+=H,h=!0):f=!0):
(q-=H,P==0?(nt+=H,u=!0):m=!0))}}),Qn[0]=u,Qn[1]=f,Qn[2]=m,Qn[3]=h,he-=Rn[1]+Rn[3],Ie+=Rn[3],q-=Rn[2]+Rn[0],nt+=Rn[0]}function Ap(){let u=Ie+he,m=nt+q,f=Ie,h=nt;function y(S,P){switch(S){case 1:return u+=
P,u-P;case 2:return m+=P,m-P;case 3:return f-=P,f+P;case 0:return h-=P,h+P}}E.forEach((S,P)=>{if(S.show&&S._show){let M=S.side;S._pos=y(M,S._size),S.label!=null&&(S._lpos=y(M,S.labelSize))}})}if(Y.dataIdx==
null){let u=Y.hover,m=u.skip=new Set(u.skip??[]);m.add(void 0);let f=u.prox=we(u.prox),h=u.bias??=0;Y.dataIdx=(y,S,P,M)=>{if(S==0)return P;let D=P,$=f(y,S,P,M)??Fe,H=$>=0&&$<Fe,G=L.ori==0?he:q,ue=Y.left,
Ae=t[0],Te=t[S];if(m.has(Te[P])){D=null;let ve=null,se=null,J;if(h==0||h==-1)for(J=P;ve==null&&J-- >0;)m.has(Te[J])||(ve=J);if(h==0||h==1)for(J=P;se==null&&J++<Te.length;)m.has(Te[J])||(se=J);if(ve!=null||
se!=null)if(H){let qe=ve==null?-1/0:O(Ae[ve],L,G,0),je=se==null?1/0:O(Ae[se],L,G,0),ut=ue-qe,De=je-ue;ut<=De?ut<=$&&(D=ve):De<=$&&(D=se)}else D=se==null?ve:ve==null?se:P-ve<=se-P?ve:se}else H&&rt(ue-O(
Ae[P],L,G,0))>$&&(D=null);return D}}let zn=u=>{Y.event=u};Y.idxs=Le,Y._lock=!1;let _t=Y.points;_t.show=we(_t.show),_t.size=we(_t.size),_t.stroke=we(_t.stroke),_t.width=we(_t.width),_t.fill=we(_t.fill);
let un=r.focus=et({},e.focus||{alpha:.3},Y.focus),yo=un.prox>=0,vo=yo&&_t.one,Gt=[],wo=[],So=[];function Nl(u,m){let f=_t.show(r,m);if(f instanceof HTMLElement)return It(f,Pf),It(f,u.class),bn(f,-10,-10,
he,q),w.insertBefore(f,Gt[m]),f}function kl(u,m){if(i==1||m>0){let f=i==1&&T[u.scale].time,h=u.value;u.value=f?Hc(h)?zc(Se,Kc(h,Z)):h||ke:h||Bg,u.label=u.label||(f?Lg:Rg)}if(vo||m>0){u.width=u.width==
null?1:u.width,u.paths=u.paths||nh||Kf,u.fillTo=we(u.fillTo||zg),u.pxAlign=+Pe(u.pxAlign,C),u.pxRound=nu(u.pxAlign),u.stroke=we(u.stroke||null),u.fill=we(u.fill||null),u._stroke=u._fill=u._paths=u._focus=
null;let f=Ug(Tt(1,u.width),1),h=u.points=et({},{size:f,width:Tt(1,f*.2),stroke:u.stroke,space:f*2,paths:oh,_stroke:null,_fill:null},u.points);h.show=we(h.show),h.filter=we(h.filter),h.fill=we(h.fill),
h.stroke=we(h.stroke),h.paths=we(h.paths),h.pxAlign=u.pxAlign}if(tt){let f=Cr(u,m);Qe.splice(m,0,f[0]),an.splice(m,0,f[1]),ye.values.push(null)}if(yt){Le.splice(m,0,null);let f=null;vo?m==0&&(f=Nl(u,m)):
m>0&&(f=Nl(u,m)),Gt.splice(m,0,f),wo.splice(m,0,0),So.splice(m,0,0)}ct("addSeries",m)}function Vp(u,m){m=m??N.length,u=i==1?Bs(u,m,jc,eu):Bs(u,m,{},Xc),N.splice(m,0,u),kl(N[m],m)}r.addSeries=Vp;function Ep(u){
if(N.splice(u,1),tt){ye.values.splice(u,1),an.splice(u,1);let m=Qe.splice(u,1)[0];ho(null,m.firstChild),m.remove()}yt&&(Le.splice(u,1),Gt.splice(u,1)[0].remove(),wo.splice(u,1),So.splice(u,1)),ct("del\
Series",u)}r.delSeries=Ep;let Qn=[!1,!1,!1,!1];function Mp(u,m){if(u._show=u.show,u.show){let f=u.side%2,h=T[u.scale];h==null&&(u.scale=f?N[1].scale:I,h=T[u.scale]);let y=h.time;u.size=we(u.size),u.space=
we(u.space),u.rotate=we(u.rotate),Hn(u.incrs)&&u.incrs.forEach(P=>{!qn.has(P)&&qn.set(P,gu(P))}),u.incrs=we(u.incrs||(h.distr==2?fg:y?V==1?hg:yg:io)),u.splits=we(u.splits||(y&&h.distr==1?Ct:h.distr==3?
Is:h.distr==4?Og:Fg)),u.stroke=we(u.stroke),u.grid.stroke=we(u.grid.stroke),u.ticks.stroke=we(u.ticks.stroke),u.border.stroke=we(u.border.stroke);let S=u.values;u.values=Hn(S)&&!Hn(S[0])?we(S):y?Hn(S)?
Wc(Se,Gc(S,Z)):Hc(S)?Sg(Se,S):S||We:S||Dg,u.filter=we(u.filter||(h.distr>=3&&h.log==10?Hg:h.distr==3&&h.log==2?qg:du)),u.font=su(u.font),u.labelFont=su(u.labelFont),u._size=u.size(r,null,m,0),u._space=
u._rotate=u._incrs=u._found=u._splits=u._values=null,u._size>0&&(Qn[m]=!0,u._el=Yt(Nf,_))}}function Jo(u,m,f,h){let[y,S,P,M]=f,D=m%2,$=0;return D==0&&(M||S)&&($=m==0&&!y||m==2&&!P?ot(Qc.size/3):0),D==
1&&(y||P)&&($=m==1&&!S||m==3&&!M?ot(Jc.size/2):0),$}let Tl=r.padding=(e.padding||[Jo,Jo,Jo,Jo]).map(u=>we(Pe(u,Jo))),Rn=r._padding=Tl.map((u,m)=>u(r,m,Qn,0)),gt,it=null,st=null,Vr=i==1?N[0].idxs:null,
tn=null,Zo=!1;function Cl(u,m){if(t=u??[],r.data=r._data=t,i==2){gt=0;for(let f=1;f<N.length;f++)gt+=t[f][0].length}else{t.length==0&&(r.data=r._data=t=[[]]),tn=t[0],gt=tn.length;let f=t;if(j==2){f=t.
slice();let h=f[0]=Array(gt);for(let y=0;y<gt;y++)h[y]=y}r._data=t=f}if(No(!0),ct("setData"),j==2&&(_o=!0),m!==!1){let f=L;f.auto(r,Zo)?Fi():Dn(I,f.min,f.max),Kn=Kn||Y.left>=0,Ut=!0,ko()}}r.setData=Cl;
function Fi(){Zo=!0;let u,m;i==1&&(gt>0?(it=Vr[0]=0,st=Vr[1]=gt-1,u=t[0][it],m=t[0][st],j==2?(u=it,m=st):u==m&&(j==3?[u,m]=ui(u,u,L.log,!1):j==4?[u,m]=Ks(u,u,L.log,!1):L.time?m=u+ot(86400/V):[u,m]=li(
u,m,zs,!0))):(it=Vr[0]=u=null,st=Vr[1]=m=null)),Dn(I,u,m)}let Er,xo,Oi,Ii,$i,Hi,qi,Bi,Ui,At;function Pl(u,m,f,h,y,S){u??=xc,f??=js,h??="butt",y??=xc,S??="round",u!=Er&&(g.strokeStyle=Er=u),y!=xo&&(g.fillStyle=
xo=y),m!=Oi&&(g.lineWidth=Oi=m),S!=$i&&(g.lineJoin=$i=S),h!=Hi&&(g.lineCap=Hi=h),f!=Ii&&g.setLineDash(Ii=f)}function Al(u,m,f,h){m!=xo&&(g.fillStyle=xo=m),u!=qi&&(g.font=qi=u),f!=Bi&&(g.textAlign=Bi=f),
h!=Ui&&(g.textBaseline=Ui=h)}function Gi(u,m,f,h,y=0){if(h.length>0&&u.auto(r,Zo)&&(m==null||m.min==null)){let S=Pe(it,0),P=Pe(st,h.length-1),M=f.min==null?Hf(h,S,P,y,u.distr==3):[f.min,f.max];u.min=ln(
u.min,f.min=M[0]),u.max=Tt(u.max,f.max=M[1])}}let Vl={min:null,max:null};function Rp(){for(let h in T){let y=T[h];ee[h]==null&&(y.min==null||ee[I]!=null&&y.auto(r,Zo))&&(ee[h]=Vl)}for(let h in T){let y=T[h];
ee[h]==null&&y.from!=null&&ee[y.from]!=null&&(ee[h]=Vl)}ee[I]!=null&&No(!0);let u={};for(let h in ee){let y=ee[h];if(y!=null){let S=u[h]=Uo(T[h],jf);if(y.min!=null)et(S,y);else if(h!=I||i==2)if(gt==0&&
S.from==null){let P=S.range(r,null,null,h);S.min=P[0],S.max=P[1]}else S.min=Fe,S.max=-Fe}}if(gt>0){N.forEach((h,y)=>{if(i==1){let S=h.scale,P=ee[S];if(P==null)return;let M=u[S];if(y==0){let D=M.range(
r,M.min,M.max,S);M.min=D[0],M.max=D[1],it=sn(M.min,t[0]),st=sn(M.max,t[0]),st-it>1&&(t[0][it]<M.min&&it++,t[0][st]>M.max&&st--),h.min=tn[it],h.max=tn[st]}else h.show&&h.auto&&Gi(M,P,h,t[y],h.sorted);h.
idxs[0]=it,h.idxs[1]=st}else if(y>0&&h.show&&h.auto){let[S,P]=h.facets,M=S.scale,D=P.scale,[$,H]=t[y],G=u[M],ue=u[D];G!=null&&Gi(G,ee[M],S,$,S.sorted),ue!=null&&Gi(ue,ee[D],P,H,P.sorted),h.min=P.min,h.
max=P.max}});for(let h in u){let y=u[h],S=ee[h];if(y.from==null&&(S==null||S.min==null)){let P=y.range(r,y.min==Fe?null:y.min,y.max==-Fe?null:y.max,h);y.min=P[0],y.max=P[1]}}}for(let h in u){let y=u[h];
if(y.from!=null){let S=u[y.from];if(S.min==null)y.min=y.max=null;else{let P=y.range(r,S.min,S.max,h);y.min=P[0],y.max=P[1]}}}let m={},f=!1;for(let h in u){let y=u[h],S=T[h];if(S.min!=y.min||S.max!=y.max){
S.min=y.min,S.max=y.max;let P=S.distr;S._min=P==3?Pn(S.min):P==4?As(S.min,S.asinh):P==100?S.fwd(S.min):S.min,S._max=P==3?Pn(S.max):P==4?As(S.max,S.asinh):P==100?S.fwd(S.max):S.max,m[h]=f=!0}}if(f){N.forEach(
(h,y)=>{i==2?y>0&&m.y&&(h._paths=null):m[h.scale]&&(h._paths=null)});for(let h in m)_o=!0,ct("setScale",h);yt&&Y.left>=0&&(Kn=Ut=!0)}for(let h in ee)ee[h]=null}function Lp(u){let m=Os(it-1,0,gt-1),f=Os(
st+1,0,gt-1);for(;u[m]==null&&m>0;)m--;for(;u[f]==null&&f<gt-1;)f++;return[m,f]}function Dp(){if(gt>0){let u=N.some(m=>m._focus)&&At!=un.alpha;u&&(g.globalAlpha=At=un.alpha),N.forEach((m,f)=>{if(f>0&&
m.show&&(El(f,!1),El(f,!0),m._paths==null)){let h=At;At!=m.alpha&&(g.globalAlpha=At=m.alpha);let y=i==2?[0,t[f][0].length-1]:Lp(t[f]);m._paths=m.paths(r,f,y[0],y[1]),At!=h&&(g.globalAlpha=At=h)}}),N.forEach(
(m,f)=>{if(f>0&&m.show){let h=At;At!=m.alpha&&(g.globalAlpha=At=m.alpha),m._paths!=null&&Ml(f,!1);{let y=m._paths!=null?m._paths.gaps:null,S=m.points.show(r,f,it,st,y),P=m.points.filter(r,f,S,y);(S||P)&&
(m.points._paths=m.points.paths(r,f,it,st,P),Ml(f,!0))}At!=h&&(g.globalAlpha=At=h),ct("drawSeries",f)}}),u&&(g.globalAlpha=At=1)}}function El(u,m){let f=m?N[u].points:N[u];f._stroke=f.stroke(r,u),f._fill=
f.fill(r,u)}function Ml(u,m){let f=m?N[u].points:N[u],{stroke:h,fill:y,clip:S,flags:P,_stroke:M=f._stroke,_fill:D=f._fill,_width:$=f.width}=f._paths;$=Oe($*Ee,3);let H=null,G=$%2/2;m&&D==null&&(D=$>0?
"#fff":M);let ue=f.pxAlign==1&&G>0;if(ue&&g.translate(G,G),!m){let Ae=Mt-$/2,Te=Bt-$/2,ve=Pt+$,se=en+$;H=new Path2D,H.rect(Ae,Te,ve,se)}m?Wi(M,$,f.dash,f.cap,D,h,y,P,S):Fp(u,M,$,f.dash,f.cap,D,h,y,P,H,
S),ue&&g.translate(-G,-G)}function Fp(u,m,f,h,y,S,P,M,D,$,H){let G=!1;D!=0&&Q.forEach((ue,Ae)=>{if(ue.series[0]==u){let Te=N[ue.series[1]],ve=t[ue.series[1]],se=(Te._paths||Sr).band;Hn(se)&&(se=ue.dir==
1?se[0]:se[1]);let J,qe=null;Te.show&&se&&Bf(ve,it,st)?(qe=ue.fill(r,Ae)||S,J=Te._paths.clip):se=null,Wi(m,f,h,y,qe,P,M,D,$,H,J,se),G=!0}}),G||Wi(m,f,h,y,S,P,M,D,$,H)}let Rl=Go|Hs;function Wi(u,m,f,h,y,S,P,M,D,$,H,G){
Pl(u,m,f,h,y),(D||$||G)&&(g.save(),D&&g.clip(D),$&&g.clip($)),G?(M&Rl)==Rl?(g.clip(G),H&&g.clip(H),Rr(y,P),Mr(u,S,m)):M&Hs?(Rr(y,P),g.clip(G),Mr(u,S,m)):M&Go&&(g.save(),g.clip(G),H&&g.clip(H),Rr(y,P),
g.restore(),Mr(u,S,m)):(Rr(y,P),Mr(u,S,m)),(D||$||G)&&g.restore()}function Mr(u,m,f){f>0&&(m instanceof Map?m.forEach((h,y)=>{g.strokeStyle=Er=y,g.stroke(h)}):m!=null&&u&&g.stroke(m))}function Rr(u,m){
m instanceof Map?m.forEach((f,h)=>{g.fillStyle=xo=h,g.fill(f)}):m!=null&&u&&g.fill(m)}function Op(u,m,f,h){let y=E[u],S;if(h<=0)S=[0,0];else{let P=y._space=y.space(r,u,m,f,h),M=y._incrs=y.incrs(r,u,m,
f,h,P);S=ch(m,f,M,h,P)}return y._found=S}function Ki(u,m,f,h,y,S,P,M,D,$){let H=P%2/2;C==1&&g.translate(H,H),Pl(M,P,D,$,M),g.beginPath();let G,ue,Ae,Te,ve=y+(h==0||h==3?-S:S);f==0?(ue=y,Te=ve):(G=y,Ae=
ve);for(let se=0;se<u.length;se++)m[se]!=null&&(f==0?G=Ae=u[se]:ue=Te=u[se],g.moveTo(G,ue),g.lineTo(Ae,Te));g.stroke(),C==1&&g.translate(-H,-H)}function Ip(u){let m=!0;return E.forEach((f,h)=>{if(!f.show)
return;let y=T[f.scale];if(y.min==null){f._show&&(m=!1,f._show=!1,No(!1));return}else f._show||(m=!1,f._show=!0,No(!1));let S=f.side,P=S%2,{min:M,max:D}=y,[$,H]=Op(h,M,D,P==0?he:q);if(H==0)return;let G=y.
distr==2,ue=f._splits=f.splits(r,h,M,D,$,H,G),Ae=y.distr==2?ue.map(J=>tn[J]):ue,Te=y.distr==2?tn[ue[1]]-tn[ue[0]]:$,ve=f._values=f.values(r,f.filter(r,Ae,h,H,Te),h,H,Te);f._rotate=S==2?f.rotate(r,ve,h,
H):0;let se=f._size;f._size=Jt(f.size(r,ve,h,u)),se!=null&&f._size!=se&&(m=!1)}),m}function $p(u){let m=!0;return Tl.forEach((f,h)=>{let y=f(r,h,Qn,u);y!=Rn[h]&&(m=!1),Rn[h]=y}),m}function Hp(){for(let u=0;u<
E.length;u++){let m=E[u];if(!m.show||!m._show)continue;let f=m.side,h=f%2,y,S,P=m.stroke(r,u),M=f==0||f==3?-1:1,[D,$]=m._found;if(m.label!=null){let St=m.labelGap*M,Dt=ot((m._lpos+St)*Ee);Al(m.labelFont[0],
P,"center",f==2?"top":Sc),g.save(),h==1?(y=S=0,g.translate(Dt,ot(Bt+en/2)),g.rotate((f==3?-ii:ii)/2)):(y=ot(Mt+Pt/2),S=Dt);let Jn=mu(m.label)?m.label(r,u,D,$):m.label;g.fillText(Jn,y,S),g.restore()}if($==
0)continue;let H=T[m.scale],G=h==0?Pt:en,ue=h==0?Mt:Bt,Ae=m._splits,Te=H.distr==2?Ae.map(St=>tn[St]):Ae,ve=H.distr==2?tn[Ae[1]]-tn[Ae[0]]:D,se=m.ticks,J=m.border,qe=se.show?se.size:0,je=ot(qe*Ee),ut=ot(
(m.alignTo==2?m._size-qe-m.gap:m.gap)*Ee),De=m._rotate*-ii/180,Ye=A(m._pos*Ee),Rt=(je+ut)*M,wt=Ye+Rt;S=h==0?wt:0,y=h==1?wt:0;let Wt=m.font[0],nn=m.align==1?Io:m.align==2?Ts:De>0?Io:De<0?Ts:h==0?"cente\
r":f==3?Ts:Io,dn=De||h==1?"middle":f==2?"top":Sc;Al(Wt,P,nn,dn);let Lt=m.font[1]*m.lineGap,Kt=Ae.map(St=>A(a(St,H,G,ue))),on=m._values;for(let St=0;St<on.length;St++){let Dt=on[St];if(Dt!=null){h==0?y=
Kt[St]:S=Kt[St],Dt=""+Dt;let Jn=Dt.indexOf(`
`)==-1?[Dt]:Dt.split(/\n/gm);for(let xt=0;xt<Jn.length;xt++){let Zl=Jn[xt];De?(g.save(),g.translate(y,S+xt*Lt),g.rotate(De),g.fillText(Zl,0,0),g.restore()):g.fillText(Zl,y,S+xt*Lt)}}}se.show&&Ki(Kt,se.
filter(r,Te,u,$,ve),h,f,Ye,je,Oe(se.width*Ee,3),se.stroke(r,u),se.dash,se.cap);let fn=m.grid;fn.show&&Ki(Kt,fn.filter(r,Te,u,$,ve),h,h==0?2:1,h==0?Bt:Mt,h==0?en:Pt,Oe(fn.width*Ee,3),fn.stroke(r,u),fn.
dash,fn.cap),J.show&&Ki([Ye],[1],h==0?1:0,h==0?1:2,h==1?Bt:Mt,h==1?en:Pt,Oe(J.width*Ee,3),J.stroke(r,u),J.dash,J.cap)}ct("drawAxes")}function No(u){N.forEach((m,f)=>{f>0&&(m._paths=null,u&&(i==1?(m.min=
null,m.max=null):m.facets.forEach(h=>{h.min=null,h.max=null})))})}let Lr=!1,zi=!1,Xo=[];function qp(){zi=!1;for(let u=0;u<Xo.length;u++)ct(...Xo[u]);Xo.length=0}function ko(){Lr||(ng(Ll),Lr=!0)}function Bp(u,m=!1){
Lr=!0,zi=m,u(r),Ll(),m&&Xo.length>0&&queueMicrotask(qp)}r.batch=Bp;function Ll(){if(Li&&(Rp(),Li=!1),_o&&(Tp(),_o=!1),Pr){if(Ge(b,Io,Ie),Ge(b,"top",nt),Ge(b,_r,he),Ge(b,yr,q),Ge(w,Io,Ie),Ge(w,"top",nt),
Ge(w,_r,he),Ge(w,yr,q),Ge(_,_r,yn),Ge(_,yr,Un),d.width=ot(yn*Ee),d.height=ot(Un*Ee),E.forEach(({_el:u,_show:m,_size:f,_pos:h,side:y})=>{if(u!=null)if(m){let S=y===3||y===0?f:0,P=y%2==1;Ge(u,P?"left":"\
top",h-S),Ge(u,P?"width":"height",f),Ge(u,P?"top":"left",P?nt:Ie),Ge(u,P?"height":"width",P?q:he),Ds(u,so)}else It(u,so)}),Er=xo=Oi=$i=Hi=qi=Bi=Ui=Ii=null,At=1,nr(!0),Ie!=bo||nt!=Gn||he!=cn||q!=Wn){No(
!1);let u=he/cn,m=q/Wn;if(yt&&!Kn&&Y.left>=0){Y.left*=u,Y.top*=m,To&&bn(To,ot(Y.left),0,he,q),Co&&bn(Co,0,ot(Y.top),he,q);for(let f=0;f<Gt.length;f++){let h=Gt[f];h!=null&&(wo[f]*=u,So[f]*=m,bn(h,Jt(wo[f]),
Jt(So[f]),he,q))}}if(He.show&&!Ar&&He.left>=0&&He.width>0){He.left*=u,He.width*=u,He.top*=m,He.height*=m;for(let f in Xi)Ge(Vo,f,He[f])}bo=Ie,Gn=nt,cn=he,Wn=q}ct("setSize"),Pr=!1}yn>0&&Un>0&&(g.clearRect(
0,0,d.width,d.height),ct("drawClear"),te.forEach(u=>u()),ct("draw")),He.show&&Ar&&(Dr(He),Ar=!1),yt&&Kn&&(Yn(null,!0,!1),Kn=!1),ye.show&&ye.live&&Ut&&(Ji(),Ut=!1),c||(c=!0,r.status=1,ct("ready")),Zo=!1,
Lr=!1}r.redraw=(u,m)=>{_o=m||!1,u!==!1?Dn(I,L.min,L.max):ko()};function Qi(u,m){let f=T[u];if(f.from==null){if(gt==0){let h=f.range(r,m.min,m.max,u);m.min=h[0],m.max=h[1]}if(m.min>m.max){let h=m.min;m.
min=m.max,m.max=h}if(gt>1&&m.min!=null&&m.max!=null&&m.max-m.min<1e-16)return;u==I&&f.distr==2&&gt>0&&(m.min=sn(m.min,t[0]),m.max=sn(m.max,t[0]),m.min==m.max&&m.max++),ee[u]=m,Li=!0,ko()}}r.setScale=Qi;
let ji,Yi,To,Co,Dl,Fl,Po,Ao,Ol,Il,$e,ze,Ln=!1,ht=Y.drag,lt=ht.x,at=ht.y;yt&&(Y.x&&(ji=Yt(Tf,w)),Y.y&&(Yi=Yt(Cf,w)),L.ori==0?(To=ji,Co=Yi):(To=Yi,Co=ji),$e=Y.left,ze=Y.top);let He=r.select=et({show:!0,
over:!0,left:0,width:0,top:0,height:0},e.select),Vo=He.show?Yt(kf,He.over?w:b):null;function Dr(u,m){if(He.show){for(let f in u)He[f]=u[f],f in Xi&&Ge(Vo,f,u[f]);m!==!1&&ct("setSelect")}}r.setSelect=Dr;
function Up(u){if(N[u].show)tt&&Ds(Qe[u],so);else if(tt&&It(Qe[u],so),yt){let f=vo?Gt[0]:Gt[u];f!=null&&bn(f,-10,-10,he,q)}}function Dn(u,m,f){Qi(u,{min:m,max:f})}function mn(u,m,f,h){m.focus!=null&&Qp(
u),m.show!=null&&N.forEach((y,S)=>{S>0&&(u==S||u==null)&&(y.show=m.show,Up(S),i==2?(Dn(y.facets[0].scale,null,null),Dn(y.facets[1].scale,null,null)):Dn(y.scale,null,null),ko())}),f!==!1&&ct("setSeries",
u,m),h&&or("setSeries",r,u,m)}r.setSeries=mn;function Gp(u,m){et(Q[u],m)}function Wp(u,m){u.fill=we(u.fill||null),u.dir=Pe(u.dir,-1),m=m??Q.length,Q.splice(m,0,u)}function Kp(u){u==null?Q.length=0:Q.splice(
u,1)}r.addBand=Wp,r.setBand=Gp,r.delBand=Kp;function zp(u,m){N[u].alpha=m,yt&&Gt[u]!=null&&(Gt[u].style.opacity=m),tt&&Qe[u]&&(Qe[u].style.opacity=m)}let vn,Fn,jn,Eo={focus:!0};function Qp(u){if(u!=jn){
let m=u==null,f=un.alpha!=1;N.forEach((h,y)=>{if(i==1||y>0){let S=m||y==0||y==u;h._focus=m?null:S,f&&zp(y,S?1:un.alpha)}}),jn=u,f&&ko()}}tt&&yo&&vt(Tc,Me,u=>{Y._lock||(zn(u),jn!=null&&mn(null,Eo,!0,Xe.
setSeries))});function pn(u,m,f){let h=T[m];f&&(u=u/Ee-(h.ori==1?nt:Ie));let y=he;h.ori==1&&(y=q,u=y-u),h.dir==-1&&(u=y-u);let S=h._min,P=h._max,M=u/y,D=S+(P-S)*M,$=h.distr;return $==3?qo(10,D):$==4?Gf(
D,h.asinh):$==100?h.bwd(D):D}function jp(u,m){let f=pn(u,I,m);return sn(f,t[0],it,st)}r.valToIdx=u=>sn(u,t[0]),r.posToIdx=jp,r.posToVal=pn,r.valToPos=(u,m,f)=>T[m].ori==0?s(u,T[m],f?Pt:he,f?Mt:0):l(u,
T[m],f?en:q,f?Bt:0),r.setCursor=(u,m,f)=>{$e=u.left,ze=u.top,Yn(null,m,f)};function $l(u,m){Ge(Vo,Io,He.left=u),Ge(Vo,_r,He.width=m)}function Hl(u,m){Ge(Vo,"top",He.top=u),Ge(Vo,yr,He.height=m)}let er=L.
ori==0?$l:Hl,tr=L.ori==1?$l:Hl;function Yp(){if(tt&&ye.live)for(let u=i==2?1:0;u<N.length;u++){if(u==0&&qt)continue;let m=ye.values[u],f=0;for(let h in m)an[u][f++].firstChild.nodeValue=m[h]}}function Ji(u,m){
if(u!=null&&(u.idxs?u.idxs.forEach((f,h)=>{Le[h]=f}):Qf(u.idx)||Le.fill(u.idx),ye.idx=Le[0]),tt&&ye.live){for(let f=0;f<N.length;f++)(f>0||i==1&&!qt)&&Jp(f,Le[f]);Yp()}Ut=!1,m!==!1&&ct("setLegend")}r.
setLegend=Ji;function Jp(u,m){let f=N[u],h=u==0&&j==2?tn:t[u],y;qt?y=f.values(r,u,m)??Mn:(y=f.value(r,m==null?null:h[m],u,m),y=y==null?Mn:{_:y}),ye.values[u]=y}function Yn(u,m,f){Ol=$e,Il=ze,[$e,ze]=Y.
move(r,$e,ze),Y.left=$e,Y.top=ze,yt&&(To&&bn(To,ot($e),0,he,q),Co&&bn(Co,0,ot(ze),he,q));let h,y=it>st;vn=Fe,Fn=null;let S=L.ori==0?he:q,P=L.ori==1?he:q;if($e<0||gt==0||y){h=Y.idx=null;for(let M=0;M<N.
length;M++){let D=Gt[M];D!=null&&bn(D,-10,-10,he,q)}yo&&mn(null,Eo,!0,u==null&&Xe.setSeries),ye.live&&(Le.fill(h),Ut=!0)}else{let M,D,$;i==1&&(M=L.ori==0?$e:ze,D=pn(M,I),h=Y.idx=sn(D,t[0],it,st),$=O(t[0][h],
L,S,0));let H=-10,G=-10,ue=0,Ae=0,Te=!0,ve="",se="";for(let J=i==2?1:0;J<N.length;J++){let qe=N[J],je=Le[J],ut=je==null?null:i==1?t[J][je]:t[J][1][je],De=Y.dataIdx(r,J,h,D),Ye=De==null?null:i==1?t[J][De]:
t[J][1][De];if(Ut=Ut||Ye!=ut||De!=je,Le[J]=De,J>0&&qe.show){let Rt=De==null?-10:De==h?$:O(i==1?t[0][De]:t[J][0][De],L,S,0),wt=Ye==null?-10:ne(Ye,i==1?T[qe.scale]:T[qe.facets[1].scale],P,0);if(yo&&Ye!=
null){let Wt=L.ori==1?$e:ze,nn=rt(un.dist(r,J,De,wt,Wt));if(nn<vn){let dn=un.bias;if(dn!=0){let Lt=pn(Wt,qe.scale),Kt=Ye>=0?1:-1,on=Lt>=0?1:-1;on==Kt&&(on==1?dn==1?Ye>=Lt:Ye<=Lt:dn==1?Ye<=Lt:Ye>=Lt)&&
(vn=nn,Fn=J)}else vn=nn,Fn=J}}if(Ut||vo){let Wt,nn;L.ori==0?(Wt=Rt,nn=wt):(Wt=wt,nn=Rt);let dn,Lt,Kt,on,fn,St,Dt=!0,Jn=_t.bbox;if(Jn!=null){Dt=!1;let xt=Jn(r,J);Kt=xt.left,on=xt.top,dn=xt.width,Lt=xt.
height}else Kt=Wt,on=nn,dn=Lt=_t.size(r,J);if(St=_t.fill(r,J),fn=_t.stroke(r,J),vo)J==Fn&&vn<=un.prox&&(H=Kt,G=on,ue=dn,Ae=Lt,Te=Dt,ve=St,se=fn);else{let xt=Gt[J];xt!=null&&(wo[J]=Kt,So[J]=on,Rc(xt,dn,
Lt,Dt),Ec(xt,St,fn),bn(xt,Jt(Kt),Jt(on),he,q))}}}}if(vo){let J=un.prox,qe=jn==null?vn<=J:vn>J||Fn!=jn;if(Ut||qe){let je=Gt[0];je!=null&&(wo[0]=H,So[0]=G,Rc(je,ue,Ae,Te),Ec(je,ve,se),bn(je,Jt(H),Jt(G),
he,q))}}}if(He.show&&Ln)if(u!=null){let[M,D]=Xe.scales,[$,H]=Xe.match,[G,ue]=u.cursor.sync.scales,Ae=u.cursor.drag;if(lt=Ae._x,at=Ae._y,lt||at){let{left:Te,top:ve,width:se,height:J}=u.select,qe=u.scales[G].
ori,je=u.posToVal,ut,De,Ye,Rt,wt,Wt=M!=null&&$(M,G),nn=D!=null&&H(D,ue);Wt&&lt?(qe==0?(ut=Te,De=se):(ut=ve,De=J),Ye=T[M],Rt=O(je(ut,G),Ye,S,0),wt=O(je(ut+De,G),Ye,S,0),er(ln(Rt,wt),rt(wt-Rt))):er(0,S),
nn&&at?(qe==1?(ut=Te,De=se):(ut=ve,De=J),Ye=T[D],Rt=ne(je(ut,ue),Ye,P,0),wt=ne(je(ut+De,ue),Ye,P,0),tr(ln(Rt,wt),rt(wt-Rt))):tr(0,P)}else es()}else{let M=rt(Ol-Dl),D=rt(Il-Fl);if(L.ori==1){let ue=M;M=
D,D=ue}lt=ht.x&&M>=ht.dist,at=ht.y&&D>=ht.dist;let $=ht.uni;$!=null?lt&&at&&(lt=M>=$,at=D>=$,!lt&&!at&&(D>M?at=!0:lt=!0)):ht.x&&ht.y&&(lt||at)&&(lt=at=!0);let H,G;lt&&(L.ori==0?(H=Po,G=$e):(H=Ao,G=ze),
er(ln(H,G),rt(G-H)),at||tr(0,P)),at&&(L.ori==1?(H=Po,G=$e):(H=Ao,G=ze),tr(ln(H,G),rt(G-H)),lt||er(0,S)),!lt&&!at&&(er(0,0),tr(0,0))}if(ht._x=lt,ht._y=at,u==null){if(f){if(Jl!=null){let[M,D]=Xe.scales;
Xe.values[0]=M!=null?pn(L.ori==0?$e:ze,M):null,Xe.values[1]=D!=null?pn(L.ori==1?$e:ze,D):null}or(Cs,r,$e,ze,he,q,h)}if(yo){let M=f&&Xe.setSeries,D=un.prox;jn==null?vn<=D&&mn(Fn,Eo,!0,M):vn>D?mn(null,Eo,
!0,M):Fn!=jn&&mn(Fn,Eo,!0,M)}}Ut&&(ye.idx=h,Ji()),m!==!1&&ct("setCursor")}let On=null;Object.defineProperty(r,"rect",{get(){return On==null&&nr(!1),On}});function nr(u=!1){u?On=null:(On=w.getBoundingClientRect(),
ct("syncRect",On))}function ql(u,m,f,h,y,S,P){Y._lock||Ln&&u!=null&&u.movementX==0&&u.movementY==0||(Zi(u,m,f,h,y,S,P,!1,u!=null),u!=null?Yn(null,!0,!0):Yn(m,!0,!1))}function Zi(u,m,f,h,y,S,P,M,D){if(On==
null&&nr(!1),zn(u),u!=null)f=u.clientX-On.left,h=u.clientY-On.top;else{if(f<0||h<0){$e=-10,ze=-10;return}let[$,H]=Xe.scales,G=m.cursor.sync,[ue,Ae]=G.values,[Te,ve]=G.scales,[se,J]=Xe.match,qe=m.axes[0].
side%2==1,je=L.ori==0?he:q,ut=L.ori==1?he:q,De=qe?S:y,Ye=qe?y:S,Rt=qe?h:f,wt=qe?f:h;if(Te!=null?f=se($,Te)?a(ue,T[$],je,0):-10:f=je*(Rt/De),ve!=null?h=J(H,ve)?a(Ae,T[H],ut,0):-10:h=ut*(wt/Ye),L.ori==1){
let Wt=f;f=h,h=Wt}}D&&(m==null||m.cursor.event.type==Cs)&&((f<=1||f>=he-1)&&(f=ro(f,he)),(h<=1||h>=q-1)&&(h=ro(h,q))),M?(Dl=f,Fl=h,[Po,Ao]=Y.move(r,f,h)):($e=f,ze=h)}let Xi={width:0,height:0,left:0,top:0};
function es(){Dr(Xi,!1)}let Bl,Ul,Gl,Wl;function Kl(u,m,f,h,y,S,P){Ln=!0,lt=at=ht._x=ht._y=!1,Zi(u,m,f,h,y,S,P,!0,!1),u!=null&&(vt(Ps,Rs,zl,!1),or(Nc,r,Po,Ao,he,q,null));let{left:M,top:D,width:$,height:H}=He;
Bl=M,Ul=D,Gl=$,Wl=H}function zl(u,m,f,h,y,S,P){Ln=ht._x=ht._y=!1,Zi(u,m,f,h,y,S,P,!1,!0);let{left:M,top:D,width:$,height:H}=He,G=$>0||H>0,ue=Bl!=M||Ul!=D||Gl!=$||Wl!=H;if(G&&ue&&Dr(He),ht.setScale&&G&&
ue){let Ae=M,Te=$,ve=D,se=H;if(L.ori==1&&(Ae=D,Te=H,ve=M,se=$),lt&&Dn(I,pn(Ae,I),pn(Ae+Te,I)),at)for(let J in T){let qe=T[J];J!=I&&qe.from==null&&qe.min!=Fe&&Dn(J,pn(ve+se,J),pn(ve,J))}es()}else Y.lock&&
(Y._lock=!Y._lock,Yn(m,!0,u!=null));u!=null&&(ho(Ps,Rs),or(Ps,r,$e,ze,he,q,null))}function Zp(u,m,f,h,y,S,P){if(Y._lock)return;zn(u);let M=Ln;if(Ln){let D=!0,$=!0,H=10,G,ue;L.ori==0?(G=lt,ue=at):(G=at,
ue=lt),G&&ue&&(D=$e<=H||$e>=he-H,$=ze<=H||ze>=q-H),G&&D&&($e=$e<Po?0:he),ue&&$&&(ze=ze<Ao?0:q),Yn(null,!0,!0),Ln=!1}$e=-10,ze=-10,Le.fill(null),Yn(null,!0,!0),M&&(Ln=M)}function Ql(u,m,f,h,y,S,P){Y._lock||
(zn(u),Fi(),es(),u!=null&&or(Cc,r,$e,ze,he,q,null))}function jl(){E.forEach(uh),Di(r.width,r.height,!0)}lo(si,Ho,jl);let Mo={};Mo.mousedown=Kl,Mo.mousemove=ql,Mo.mouseup=zl,Mo.dblclick=Ql,Mo.setSeries=
(u,m,f,h)=>{let y=Xe.match[2];f=y(r,m,f),f!=-1&&mn(f,h,!0,!1)},yt&&(vt(Nc,w,Kl),vt(Cs,w,ql),vt(kc,w,u=>{zn(u),nr(!1)}),vt(Tc,w,Zp),vt(Cc,w,Ql),qs.add(r),r.syncRect=nr);let Fr=r.hooks=e.hooks||{};function ct(u,m,f){
zi?Xo.push([u,m,f]):u in Fr&&Fr[u].forEach(h=>{h.call(null,r,m,f)})}(e.plugins||[]).forEach(u=>{for(let m in u.hooks)Fr[m]=(Fr[m]||[]).concat(u.hooks[m])});let Yl=(u,m,f)=>f,Xe=et({key:null,setSeries:!1,
filters:{pub:Ic,sub:Ic},scales:[I,N[1]?N[1].scale:null],match:[$c,$c,Yl],values:[null,null]},Y.sync);Xe.match.length==2&&Xe.match.push(Yl),Y.sync=Xe;let Jl=Xe.key,ts=Du(Jl);function or(u,m,f,h,y,S,P){
Xe.filters.pub(u,m,f,h,y,S,P)&&ts.pub(u,m,f,h,y,S,P)}ts.sub(r);function Xp(u,m,f,h,y,S,P){Xe.filters.sub(u,m,f,h,y,S,P)&&Mo[u](null,m,f,h,y,S,P)}r.pub=Xp;function ed(){ts.unsub(r),qs.delete(r),Bn.clear(),
Fs(si,Ho,jl),p.remove(),Me?.remove(),ct("destroy")}r.destroy=ed;function ns(){ct("init",e,t),Cl(t||e.data,!1),ee[I]?Qi(I,ee[I]):Fi(),Ar=He.show&&(He.width>0||He.height>0),Kn=Ut=!0,Di(e.width,e.height)}
return N.forEach(kl),E.forEach(Mp),o?o instanceof HTMLElement?(o.appendChild(p),ns()):o(r,ns):ns(),r}bt.assign=et;bt.fmtNum=Qs;bt.rangeNum=li;bt.rangeLog=ui;bt.rangeAsinh=Ks;bt.orient=co;bt.pxRatio=Ee;
bt.join=tg;bt.fmtDate=Ys,bt.tzDate=pg;bt.sync=Du;{bt.addGap=Qg,bt.clipGaps=di;let e=bt.paths={points:qu};e.linear=Uu,e.stepped=Jg,e.bars=Zg,e.spline=eh}var mh=[[],[6,3],[2,3]],ph=[1,2,5,10,15,30,60,120,180,360,720],dh=Array.from({length:50},(e,t)=>2**t),fh=Array.from({length:54},(e,t)=>[1,2,5][t%3]*10**Math.floor(t/3)),gh=new Intl.NumberFormat("en",{
notation:"compact",maximumSignificantDigits:3}),bi=e=>()=>getComputedStyle(document.documentElement).getPropertyValue(`--${e}`);function hh(e,t){let o=e.data[t],r=i=>typeof o[i]=="number";return[...o.
keys()].filter(i=>r(i)&&!r(i-1)&&!r(i+1))}function bh({lines:e,format:t,height:o,onCursor:r},i){let s={stroke:bi("muted"),font:"12px system-ui, sans-serif",grid:{stroke:bi("line"),width:1},ticks:{show:!1}},
l=t===be?be:gh.format;return{width:i,height:o,ms:1,padding:[8,16,0,0],legend:{show:!1},cursor:{y:!1,drag:{x:!1,y:!1}},hooks:{setCursor:[a=>r(a.cursor.idx??null)]},scales:{y:{range:(a,c,p)=>[0,p?p*1.1:
1]}},axes:[{...s,size:24,space:48,incrs:ph.map(a=>a*6e4),values:(a,c)=>c.map(p=>ae(p).slice(11,16))},{...s,size:t===be?62:44,space:28,...t===be&&{incrs:dh},...t===k&&{incrs:fh},values:(a,c)=>c.map(p=>l(
p))}],series:[{},...e.map(({color:a},c)=>({stroke:bi(a),width:2,dash:mh[c].map(p=>p*devicePixelRatio),points:{show:!1,filter:hh,size:5,fill:bi(a)}}))]}}function zu(e){let{times:t,lines:o,height:r}=e,i=xe(
null),s=xe(null);return _e(()=>{let l=i.current,a=[t,...o.map(({values:_})=>_)],c=new bt(bh(e,l.clientWidth),a,l);s.current=c;let p=new ResizeObserver(()=>c.setSize({width:l.clientWidth,height:r}));p.
observe(l);let d=matchMedia("(prefers-color-scheme: dark)"),g=()=>c.redraw();return d.addEventListener("change",g),()=>{p.disconnect(),d.removeEventListener("change",g),c.destroy()}},[o.length,r]),_e(
()=>{s.current?.setData([t,...o.map(({values:l})=>l)])},[o[0].values]),n("div",{ref:i,class:"chart-plot","aria-hidden":"true"})}var _h=[{title:"Queue depth",format:k,lines:[["available","Available","accent"],["leased","Leased","warning"],["dead_letters","Dead letters","critical"]]},{title:"Lag in records",format:k,lines:[["gro\
up_lag","Group","accent"],["subscription_lag","Subscription","warning"]]},{title:"Messages per second",format:Je,lines:[["messages_in","Sent","accent"],["messages_out","Delivered","warning"]]},{title:"\
Records per second",format:Je,lines:[["records_in","Produced","accent"],["records_out","Read","warning"]]},{title:"Message bytes per second",format:be,isDetail:!0,lines:[["queue_bytes_in","Sent","acce\
nt"],["queue_bytes_out","Delivered","warning"]]},{title:"Record bytes per second",format:be,isDetail:!0,lines:[["topic_bytes_in","Produced","accent"],["topic_bytes_out","Read","warning"]]},{title:"Clu\
ster health",format:k,isDetail:!0,lines:[["problems","Problems","warning"],["unreachable","Unreachable nodes","critical"]]}],ol={"15m":["15 min",5e3],"1h":["1 h",1e4],"6h":["6 h",3e4],"24h":["24 h",3e4]},
yh="15m",vh=30,wh=n("p",{class:"empty",children:["This node records no history, because ",n("code",{children:"console.history_bytes_max"})," is 0."]});function rl(){let{range:e=""}=W(),t=Object.hasOwn(
ol,e)?e:yh;return{range:t,intervalMs:ol[t][1]}}function Sh({current:e}){return n("nav",{class:"chart-ranges","aria-label":"Time range",children:Object.entries(ol).map(([t,[o]])=>n("a",{href:pe({range:t}),
"aria-current":t===e||void 0,children:o},t))})}function xh(e){return e.indexOf(Math.max(...e.map(t=>t??-1)))}function Nh({definition:e,history:t,isCompact:o}){let{title:r,format:i}=e,[s,l]=B(null),a=e.
lines.flatMap(([g,_,b])=>{let w=t.series[g];return w?[{label:_,color:b,values:w,peak:xh(w)}]:[]});if(a.length===0)return null;let c=a[0].values.map((g,_)=>t.start_ms+_*t.step_ms),p=g=>ae(c[g]).slice(11),
d=t.step_ms<6e4?"Latest":`Last ${Ne(t.step_ms/1e3)}`;return n("figure",{class:"chart",children:[n("figcaption",{children:r}),n(zu,{times:c,lines:a,format:i,height:o?110:180,onCursor:l}),n("table",{"ar\
ia-label":r,children:[n("thead",{children:n("tr",{children:[n("td",{}),n("th",{scope:"col",children:s===null?d:p(s)}),n("th",{scope:"col",children:"Peak"}),!o&&n("th",{scope:"col",children:"Peak at"})]})}),
n("tbody",{children:a.map(({label:g,color:_,values:b,peak:w},C)=>n("tr",{children:[n("th",{scope:"row",children:[n("span",{class:`chart-key chart-${_} chart-line-${C}`}),g]}),n("td",{children:i(b.at(s??
-1))}),n("td",{children:i(b[w])}),!o&&n("td",{children:b[w]?p(w):""})]},g))})]})]})}function kh({history:e,isCompact:t}){if(e.state==="disabled")return wh;if(Object.keys(e.series).length===0)return n(
"p",{class:"empty",children:"Nothing is recorded that you have permission to describe."});let o=(e.interval_ms??0)/1e3,r=o>=vh;return n(v,{children:[e.state==="dropped"&&n("p",{class:"caution",children:[
"This history may be incomplete, because the node reached its memory limit for history. Raise ",n("code",{children:"console.history_bytes_max"})," to keep more."]}),n("div",{class:t?"charts chart-row":
"charts",children:_h.filter(({isDetail:i})=>!(t&&i)).map(i=>n(Nh,{definition:i,history:e,isCompact:t},i.title))}),(!t||r)&&n("p",{class:"hint",children:[r?`Samples are ${Ne(o)} apart, so shorter backl\
ogs and outages can be missing.`:`Each point is the highest sample in ${Ne(e.step_ms/1e3)}.`," ","A gap means that the value is unknown.",e.is_filtered&&" Totals include only the objects that you may \
describe."]})]})}function Zt({kind:e,name:t,isCompact:o=!1}){let{range:r,intervalMs:i}=rl(),s=ie("history/series",{kind:e,name:t,range:r},{intervalMs:i});return n(v,{children:[!o&&n(Sh,{current:r}),n(
fe,{state:s,children:l=>n(kh,{history:l,isCompact:o})})]})}var il=100,Th=[{title:"Partition",cell:e=>n(x,{name:`${e.topic} / ${e.partition}`})},{title:"Old offset",isNumber:!0,cell:e=>e.before??"none"},{title:"New offset",isNumber:!0,cell:e=>e.offset},{title:"\
Old lag",isNumber:!0,cell:e=>k(e.lag_before)},{title:"New lag",isNumber:!0,cell:e=>k(e.lag)}],sl=e=>e.lag-e.lag_before;function Qu({changes:e}){let t=s=>e.reduce((l,a)=>l+Math.max(0,s*sl(a)),0),o=e.filter(
s=>s.is_clamped).length,r=e.length>il,i=r?[...e].sort((s,l)=>Math.abs(sl(l))-Math.abs(sl(s))).slice(0,il):e;return n(v,{children:[n("p",{role:"status",children:["The group will skip ",n("b",{children:K(
t(-1),"record")})," and read"," ",n("b",{children:K(t(1),"record")})," again.",o>0&&` In ${K(o,"partition")}, the offset was out of range and became the nearest valid one.`,r&&` These are the ${il} la\
rgest of ${k(e.length)} changes.`]}),n(ce,{label:"Preview",columns:Th,rows:i,rowKey:s=>`${s.topic}/${s.partition}`,empty:"No partition is selected."})]})}function Ch({to:e,value:t}){return e==="time"?{time_ms:new Date(t).getTime()}:e==="offset"?{offset:t}:e==="shift"?{shift:Number(t)}:e}function Ph(){let[e,t]=B("earliest");return n(v,{children:[n(R,{label:"\
Reset to",children:n("select",{name:"to",onChange:o=>t(o.currentTarget.value),children:[n("option",{value:"earliest",children:"Earliest record"}),n("option",{value:"latest",children:"Latest (skip all \
records)"}),n("option",{value:"time",children:"A time"}),n("option",{value:"offset",children:"An offset"}),n("option",{value:"shift",children:"Shift the offsets"})]})}),e==="time"&&n(R,{label:"Local t\
ime",children:n("input",{name:"value",type:"datetime-local",step:"1",required:!0})}),e==="offset"&&n(R,{label:"New offset",children:n("input",{name:"value",inputMode:"numeric",pattern:"[0-9]+",required:!0})}),
e==="shift"&&n(R,{label:"Records to shift by",hint:"A negative number moves back.",children:n("input",{name:"value",type:"number",required:!0})})]})}function Ah({group:e}){let t=[...new Set(e.partitions.
rows.map(o=>o.topic))];return n("div",{class:"pair",children:[n(R,{label:"Topic",hint:"Empty: all partitions with a committed offset",children:n("input",{name:"topic",list:"group-topics",autocomplete:"\
off"})}),n(R,{label:"Partition number",hint:"Empty: all partitions of the topic",children:n("input",{name:"partition",type:"number",min:"0"})}),n("datalist",{id:"group-topics",children:t.map(o=>n("opt\
ion",{value:o},o))})]})}function Yu(e,t){let o=t.topic.trim()||null,r=t.partition?Number(t.partition):null;return re("group/preview-reset",{name:e,topic:o,partition:r,to:Ch(t)})}var ju=e=>JSON.stringify(
e.map(({topic:t,partition:o,before:r})=>[t,o,r]));async function Vh(e,t,o){let r=await Yu(e,t);if(ju(r.changes)!==ju(o))return{...r,isRenewed:!0};let i=o.map(({topic:s,partition:l,offset:a})=>({topic:s,
partition:l,offset:a}));return re("group/reset",{name:e,offsets:i})}function Eh({name:e,group:t}){let[{changes:o,isRenewed:r,error:i,isBusy:s,reset:l},a]=B({}),c=xe(0),p=async g=>{if(s)return;let _=c.
current;a({changes:o,isBusy:!0});let b=await g().catch(w=>({error:Nt(w)}));a(b.changes&&_!==c.current?{}:b)};return n("form",{onInput:()=>{c.current+=1,a({isBusy:s})},onSubmit:g=>{g.preventDefault();let _=ft(
g.currentTarget);p(()=>Yu(e,_))},children:[t.member_count>0&&n("p",{class:"caution",children:["The group has ",K(t.member_count,"active member"),". Stop its consumers before you apply a reset."]}),n(Ph,
{}),n(Ah,{group:t}),r&&n("p",{class:"caution",role:"alert",children:"Nothing was reset, because the group's offsets changed after the preview. Check the new one."}),o&&n(Qu,{changes:o}),l!==void 0&&n(
"p",{role:"status",children:["Reset ",K(l,"offset"),"."]}),n(Ue,{error:i}),n("div",{class:"actions",children:[n(zt,{}),n("button",{type:"submit",class:o?void 0:"primary","aria-busy":s,children:"Previe\
w"}),o&&n("button",{type:"button",class:"destructive",onClick:({currentTarget:{form:g}})=>g&&p(()=>Vh(e,ft(g),o)),children:["Apply to ",K(o.length,"partition")]})]})]})}function Ju({name:e,group:t}){let{
session:o}=dt(),[r,i]=B(!1),s=o?.write_refusal??(t.can.reset?void 0:"permission required");return n(v,{children:[n("button",{type:"button",disabled:!o||s!==void 0,title:s,onClick:()=>i(!0),children:"R\
eset offsets"}),r&&n(Nn,{title:"Reset offsets",onClose:()=>i(!1),children:n(Eh,{name:e,group:t})})]})}var Mh=[{title:"Partition",sort:"name",cell:({topic:e,partition:t})=>n(v,{children:[n(x,{name:e,page:"/topic"})," / ",t]})},{title:"Lag",sort:"-lag",isNumber:!0,cell:e=>k(e.lag)},{title:"Oldest",sort:"\
-oldest",hint:"Age of the oldest unread record",isNumber:!0,cell:e=>Ne(e.oldest_s)},{title:"Committed",hint:"Next offset to read. Without one, all records count as lag.",isNumber:!0,cell:e=>e.committed??
"none"},{title:"End",hint:"High watermark",isNumber:!0,cell:e=>e.end??"\u2013"},{title:"Owner",cell:({owner:e})=>e===null?"none":n(x,{name:e})}];function Zu({group:e}){let{rows:t,total:o,page:r,pages:i}=e.
partitions;return n(v,{children:[n(kn,{label:"Search topics"}),e.is_truncated&&n("p",{class:"caution",children:["Only the first ",k(o)," partitions are shown. For all, run"," ",n("code",{children:"kon\
tiki group describe"}),"."]}),e.lag===null&&o>0&&!e.is_truncated&&n("p",{class:"caution",children:"The lag is unknown, because a partition's leader did not respond."}),n(ce,{label:"Lag by partition",columns:Mh,
rows:t,rowKey:s=>`${s.topic}/${s.partition}`,empty:o>0?"Nothing matches.":"The group has no offsets in topics that you may see."}),n(lr,{page:r,pages:i})]})}function Rh({member:e}){return n(v,{children:[
e.assignment.map(([t,o])=>n("div",{children:[n(x,{name:t,page:"/topic"}),": ",o]},t)),e.more_topics>0&&`and ${K(e.more_topics,"more topic")}`,e.assignment.length===0&&"none"]})}var Lh=[{title:"Member",
cell:e=>n(x,{name:e.id})},{title:"Client id",cell:({client:e,instance:t})=>n(x,{name:t?`${e} (${t})`:e})},{title:"Host",cell:e=>e.host},{title:"Assigned partitions",cell:e=>n(Rh,{member:e})}];function Xu({
group:{members:e,member_count:t}}){return n(v,{children:[n(ce,{label:"Members",columns:Lh,rows:e,rowKey:o=>o.id,empty:"No members: no consumer is running in this group."}),t>e.length&&n("p",{class:"hi\
nt",children:["Showing ",k(e.length)," of ",k(t)," members."]})]})}var em=e=>2e3*Math.ceil((e+1)/250);function Dh({name:e,group:t}){let o=async()=>(await re("group/delete",{name:e}),de("/groups"),null);return n(v,{children:[n(Ju,{name:e,group:t}),n(ge,{label:"Delete \
group",isAllowed:t.can.delete,isDestructive:!0,onSubmit:o,children:[n("p",{children:["This deletes all committed offsets of ",n(x,{name:e}),". A consumer that joins later starts at its configured defa\
ult position, and may skip or repeat records. The records themselves are kept."]}),t.member_count>0&&n("p",{class:"caution",children:["The group has ",K(t.member_count,"active member"),". Stop its con\
sumers first."]})]})]})}function Fh({state:e,lag:t,member_count:o}){return o===0&&t?[{level:"warning",text:"no consumer"}]:[{level:e==="rebalancing"?"notice":"plain",text:e}]}function Oh({name:e}){let{
search:t,sort:o,page:r}=W(),[i,s]=B(em(0)),a=ie("group",{name:e,search:t,sort:o,page:r},{intervalMs:i,keepsData:!0}),{data:c}=a,p=c?.partitions.total??0;return _e(()=>s(em(p)),[p]),n(me,{kind:"Group",
title:e,notes:c&&Fh(c),actions:c&&n(Dh,{name:e,group:c}),children:n(fe,{state:a,children:d=>n(v,{children:[n(Sn,{figures:[["Lag",k(d.lag)],["Oldest unread",Ne(d.oldest_s)],["Members",k(d.member_count)],
["Partitions",k(p)]]}),n(xn,{tabs:{partitions:["Partitions",()=>n(Zu,{group:d})],members:["Members",()=>n(Xu,{group:d})],history:["Charts",()=>n(Zt,{kind:"group",name:e})]}})]})})})}function tm(){let{
name:e=""}=W();return n(Oh,{name:e},e)}function Ih({group:e}){return n(v,{children:[e.topics.map((t,o)=>n(v,{children:[o>0&&", ",n(x,{name:t,page:"/topic"})]},t)),e.more_topics>0&&` and ${k(e.more_topics)} more`]})}var $h=[{title:"Group",sort:"\
name",cell:e=>n(v,{children:[n(x,{name:e.name,page:"/group"}),n(oe,{notes:e.notes})]})},{title:"Lag",sort:"-lag",hint:"Records after the committed offsets",isNumber:!0,cell:e=>k(e.lag)},{title:"Member\
s",sort:"-members",isNumber:!0,cell:e=>k(e.members)},{title:"State",cell:e=>e.state},{title:"Topics",cell:e=>e.topics.length>0?n(Ih,{group:e}):"\u2013"}];function nm(){let{data:e}=ie("groups",{size:1}),
t=e?.is_complete===!1;return n(me,{title:"Consumer groups",children:[t&&n("p",{class:"caution",children:"Groups may be missing, because not all shards have reported theirs."}),n(Ze,{path:"groups",label:"\
Groups",columns:$h,rowKey:o=>o.name,empty:t?"No group has been reported.":n(v,{children:["No consumer groups. A group appears when its first consumer starts, as with"," ",n("code",{children:"kontiki c\
onsume TOPIC --group NAME"}),"."]})})]})}function ll({title:e,noun:t,rows:o,empty:r,link:i}){return n(X,{title:e,children:n(ce,{label:e,columns:[{title:t,cell:a=>{let c=i(a);return c?n("a",{href:c,children:n(x,{name:a.name})}):n(v,{children:[
n(x,{name:a.name}),n(oe,{notes:[{level:"notice",text:"deleted"}]})]})}},{title:"Peak",isNumber:!0,cell:a=>k(a.peak)},{title:"Peak at",cell:a=>ae(a.time_ms)},{title:"Latest",isNumber:!0,cell:a=>k(a.latest)}],
rows:o,rowKey:a=>a.name,empty:r})})}function Hh({peaks:e,range:t}){let{memory:o,dropped_ms:r}=e;return n(v,{children:[r!==null&&n("p",{class:"caution",children:["The history reached its memory limit, \
last at ",ae(r),", so some objects may be missing below. Deleted objects are dropped first, then idle ones, then those with the lowest peaks. Raise ",n("code",{children:"console.history_bytes_max"}),"\
 to keep more."]}),n(ll,{title:"Deepest queues",noun:"Queue",rows:e.queues,empty:"No queue had available messages in any sample of this period.",link:({name:i,is_deleted:s})=>s?null:F("/queue",{name:i,
tab:"overview",range:t})}),n(ll,{title:"Groups furthest behind",noun:"Group",rows:e.groups,empty:"No group had lag in any sample of this period.",link:({name:i})=>F("/group",{name:i,tab:"history",range:t})}),
e.subscriptions.length>0&&n(ll,{title:"Subscriptions furthest behind",noun:"Subscription",rows:e.subscriptions,empty:"",link:({name:i})=>F("/subscriptions",{search:i,name:i,range:t})}),o&&n("p",{class:"\
hint",children:["The history uses ",be(o[0])," of ",be(o[1])," in this node's memory. It is lost if all nodes stop at the same time."]})]})}function om(){let{range:e,intervalMs:t}=rl(),o=ie("history/p\
eaks",{range:e},{intervalMs:t});return n(me,{title:"History",children:[n(Zt,{kind:"cluster"}),n(fe,{state:o,children:r=>r&&n(Hh,{peaks:r,range:e})})]})}var _i={stored:["Stored","notice"],delivered:["Delivered","notice"],released:["Released","notice"],failed:["Failed","warning"],lease_expired:["Lease expired","warning"],rejected:["Rejected","critical"],
acknowledged:["Acknowledged","good"],dead_lettered:["Dead-lettered","critical"],redriven:["Redriven","notice"],dropped:["Dropped","critical"],purged:["Purged","critical"]},rm=e=>e?.kind==="dead_letter\
ed"||e?.kind==="redriven";var qh={available:["Waiting","for a consumer in queue"],scheduled:["Scheduled","for a later delivery in queue"],leased:["Being processed","by a consumer of queue"],moving:["Moving","out of queue"],removed:[
"Removed","from queue"]};function Bh(e){let t=(r,i)=>{if(r.state!=="removed")return!1;let s=r.steps.at(-1);return s&&r.is_tracked&&!rm(s)?!1:e.slice(i+1).some(({steps:[l]})=>l?.kind!=="stored"?!1:l.other_queue===
r.queue)};return e.filter((r,i)=>!t(r,i)).sort((r,i)=>+(r.state==="removed")-+(i.state==="removed"))}function Uh({state:e,steps:t,is_tracked:o}){let r=t.at(-1);if(e==="removed"&&o&&r){let[l,a]=_i[r.kind];
return[{level:a,text:l},r.kind==="acknowledged"?"in queue":"from queue"]}let[i,s]=qh[e];return[{level:"notice",text:i},s]}function im({messages:e}){return n("ul",{class:"messages-outcome card","aria-l\
abel":"Current state",children:Bh(e).map(t=>{let[o,r]=Uh(t),i=t.is_tracked?t.steps.at(-1):void 0;return n("li",{children:[n(oe,{notes:[o]})," ",r," ",n(x,{name:t.queue,page:"/queue"}),i?.time_ms&&n("s\
pan",{class:"hint",children:[" Last step: ",ae(i.time_ms)]})]},t.id)})})}var Gh={level:"good",text:"has passed it"},Wh={level:"warning",text:"has not passed it"},Kh=[{title:"Reader",cell:({kind:e,name:t})=>n(v,{children:[n("span",{class:"kind",children:e})," ",n("a",{href:e===
"group"?F("/group",{name:t}):F("/subscriptions",{search:t}),children:n(x,{name:t})})]})},{title:"Progress",cell:e=>n(oe,{notes:[e.has_passed?Gh:Wh]})},{title:"Next offset",isNumber:!0,cell:e=>e.next_offset}],
yi=({topic:e,partition:t,offset:o,stream:r})=>r===null?`${e}/${t}/${o}`:`${e}@${BigInt(o)+1n}`;function sm({record:e}){let{topic:t,stream:o,is_stored:r}=e,i=o===null?void 0:n("a",{href:F("/stream",{store:t,
name:o}),children:n(x,{name:o})});return n(X,{title:`${o===null?"Record":"Event"} ${yi(e)}`,children:[n(Be,{facts:[["State",r?"Stored":"Removed by retention, compaction or a deletion"],["Topic",n(x,{name:t,
page:"/topic"},"topic")],["Stream",i],["Timestamp",r?ae(e.timestamp_ms):void 0]]}),n(ce,{label:`Readers of ${yi(e)}`,columns:Kh,rows:e.readers,rowKey:({kind:s,name:l})=>`${s} ${l}`,empty:"No group or \
subscription that you may describe has a position in this partition."})]})}function zh(e){return e<1e3?`${e} ms`:e<12e4?`${Je(e/1e3)} s`:Ne(e/1e3)}function Qh({step:{time_ms:e},startMs:t}){return e===null?n("span",{class:"messages-time",children:"Unknown time"}):n("span",{class:"\
messages-time",children:[n("span",{children:[ae(e),".",String(e%1e3).padStart(3,"0")]})," ",n("span",{title:"Time since the first step",children:["+",zh(e-t)]})]})}function jh({step:e,startMs:t}){let{
kind:o,consumer:r,other_queue:i,reason:s,error:l}=e,[a,c]=_i[o];return n("li",{class:c,children:[n(Qh,{step:e,startMs:t}),n("div",{children:[n("strong",{children:a}),r&&n(v,{children:[" ","to ",n(x,{name:r})]}),
i&&n(v,{children:[o==="stored"?", from":" to"," queue ",n(x,{name:i,page:"/queue"})]}),s&&n(v,{children:[" ","(",n(x,{name:s}),")"]}),l&&n("pre",{children:l})]})]})}function Yh({message:e,startMs:t}){
let{queue:o,id:r,steps:i,steps_omitted:s}=e;return n("li",{class:"card",children:[n("h3",{children:[n("span",{class:"kind",children:"Queue"})," ",n(x,{name:o,page:"/queue"})," ",n("span",{class:"kind",
children:"as message"})," ",n("a",{href:F("/messages",{id:r}),children:r})]}),i.length>0&&n("ol",{class:"messages-steps",children:i.map((l,a)=>n(jh,{step:l,startMs:t},a))}),s>0&&n("p",{class:"hint",children:[
K(s,"step")," between the first and the latest deliveries not kept."]}),!e.is_tracked&&n("p",{class:"hint",children:["No history was recorded; this is what the queue still knows. To record every step \
of later messages, set ",n("code",{children:"track_ms"})," in the queue's settings, or run"," ",n("code",{children:"kontiki queue alter QUEUE --set track_ms=7d"}),"."]})]})}function lm({messages:e}){let t=e.
flatMap(({steps:r})=>r.flatMap(({time_ms:i})=>i??[])),o=Math.min(...t);return n("ol",{class:"messages-timeline","aria-label":"Timeline",children:e.map(r=>n(Yh,{message:r,startMs:o},r.id))})}var Jh=[["A queue's own id","Such as `2-1f`. Works in every queue."],["A sender's id","An SQS or SNS MessageId, an AMQP message-id, a header `message-id` or a deduplication id. The queue needs the set\
ting `track_ms`."],["A record","`TOPIC/PARTITION/OFFSET`, or its header `message-id` together with the topic."],["An event","`STORE@POSITION`, or its id together with the store or stream."]];function Zh(){
return n(X,{title:"Ids that you can search for",children:n(Be,{facts:Jh.map(([e,t])=>[e,n(Ft,{text:t},e)])})})}function Xh(){return n(X,{title:"Not found",children:[n("p",{children:"The search found n\
othing with this id. Possible reasons:"}),n("ul",{children:[n("li",{children:["It is a sender's id, and the queue had no ",n("code",{children:"track_ms"})," when it stored the message."]}),n("li",{children:[
"The message left its queue longer ago than ",n("code",{children:"track_ms"}),"."]}),n("li",{children:"It belongs to a record or event. Enter its topic or stream too."}),n("li",{children:"The message \
was unroutable, or you may not read its queue or topic."}),n("li",{children:"The id is misspelled. Ids are case-sensitive."})]})]})}function eb(){let{id:e,topic:t,stream:o}=W(),r=ie("messages",{id:e,topic:t,
stream:o},{intervalMs:0});return n(fe,{state:r,children:({messages:i,records:s,warnings:l})=>n(v,{children:[i.length>0&&n(im,{messages:i}),l.map(a=>n("p",{class:"caution",children:n(Ft,{text:a})},a)),
i.length+s.length===0&&n(Xh,{}),s.map(a=>n(sm,{record:a},yi(a))),i.length>0&&n(X,{title:"History",children:n(lm,{messages:i})})]})})}function am(){let{id:e="",topic:t="",stream:o=""}=W(),[r,i]=B(0),s=xe(
null);return _e(()=>s.current?.reset(),[e,t,o]),n(me,{title:"Find a message",children:n(Vt,{children:[n("form",{ref:s,class:"toolbar",onSubmit:a=>{a.preventDefault();let c=F("/messages",ft(a.currentTarget));
c===F("/messages",{id:e,topic:t,stream:o})?i(r+1):de(c)},children:[n(R,{label:"Id",children:n("input",{name:"id",type:"search",required:!0,defaultValue:e,autocomplete:"off"})}),n(R,{label:"Topic or st\
ore (optional)",children:n("input",{name:"topic",defaultValue:t,autocomplete:"off"})}),n(R,{label:"Stream (optional)",children:n("input",{name:"stream",defaultValue:o,autocomplete:"off"})}),n("button",
{type:"submit",class:"primary",children:"Find"})]}),n("div",{"aria-live":"polite",children:e?n(eb,{},r):n(Zh,{})})]})})}var Nr=e=>F("/subscriptions",{search:e,name:e}),tb=[{title:"Subscription",sort:"name",cell:({name:e,notes:t})=>n(v,{children:[n("a",{href:Nr(e),children:n(x,{name:e})}),n(oe,{notes:t})]})},{title:"Top\
ics",hint:"Topic name pattern",cell:e=>n(x,{name:e.pattern})},{title:"Lag",sort:"-behind",hint:"Records not yet acknowledged",isNumber:!0,cell:e=>k(e.behind)},{title:"Oldest",sort:"-oldest",hint:"Age \
of the oldest unacknowledged record",isNumber:!0,cell:e=>Ne(e.oldest_s)},{title:"Consumer",sort:"-attached",cell:({is_feed:e,attached:t,behind:o})=>e?"feed to a queue":t!==null?`on node ${t}`:o===null?
"\u2013":"none"}];function cm(){let{name:e}=W();return n(me,{title:"Subscriptions",children:[n("p",{class:"hint",children:["Durable subscriptions only. Unnamed ones end with their connection; list the\
m with"," ",n("code",{children:"kontiki subscription list"}),"."]}),n(Ze,{path:"subscriptions",label:"Subscriptions",columns:tb,rowKey:t=>t.name,empty:n(v,{children:["No durable subscriptions. Create \
one with ",n("code",{children:"kontiki subscription create"}),"."]})}),e&&n(X,{title:`History of ${e}`,children:n(Zt,{kind:"subscription",name:e})})]})}var vi={link:e=>F("/queue",{name:e}),list:"/queues?sort=-available"},um={noun:"unread record",link:e=>F("/group",{name:e,sort:"-lag"}),list:"/groups?sort=-lag"},mm={dead_letters:{...vi,title:"Dead let\
ters",advice:"Open a queue to see why they failed. Fix the cause, then redrive or delete them.",noun:"message"},stuck:{...vi,title:"Stuck dead letters",advice:"They cannot leave these queues. Create t\
he dead-letter queue or exchange, make room in it, or correct the setting that names it.",noun:"message",list:"/queues?sort=-moving"},no_consumer:{...vi,title:"Queues without a consumer",advice:"Start\
 a consumer, or purge the queue if its messages are obsolete.",noun:"waiting message"},breaker:{...vi,title:"Open circuit breakers",advice:"Delivery is paused because too many attempts failed. Fix the\
 consumers; it resumes when a trial delivery succeeds.",noun:"waiting message"},group_stopped:{...um,title:"Groups without a consumer",advice:"Start their consumers, or delete groups that are no longe\
r used."},group_behind:{...um,title:"Groups that are behind",advice:"Open a group to see which partitions and members are slow."},subscription:{title:"Subscriptions that are behind",advice:"Start or c\
heck their consumers, or remove one with `kontiki subscription delete`.",noun:"unread record",link:Nr,list:"/subscriptions?sort=-behind"}};function pm(e,t){let o=e.filter(({kind:r})=>mm[r].link("").split(
"?")[0]===t);return new Set(o.flatMap(({objects:r})=>r.map(({name:i})=>i)))}function nb({finding:{kind:e,objects:t,more:o}}){let{title:r,advice:i,noun:s,link:l,list:a}=mm[e];return n("li",{class:"warn\
ing",children:[n("h3",{children:r}),n("ul",{children:[t.map(c=>n("li",{children:[n("a",{href:l(c.name),children:n(x,{name:c.name})})," ",n("span",{children:K(c.count,s)})]},c.name)),o>0&&n("li",{children:n(
"a",{href:a,children:["and ",k(o)," more"]})})]}),n("p",{class:"muted",children:n(Ft,{text:i})})]})}function dm({findings:e}){return e.length===0?null:n(X,{title:"Needs attention",children:n("ul",{class:"\
overview-problems overview-findings",children:e.map(t=>n(nb,{finding:t},t.kind))})})}var ob=[{title:"Name",cell:({name:e,notes:t,url:o})=>n(v,{children:[n("a",{href:o,children:n(x,{name:e})}),n(oe,{notes:t})]})},{title:"Kind",cell:e=>e.kind},{title:"Waiting",isNumber:!0,cell:e=>k(e.size)},
{title:"Oldest",isNumber:!0,cell:e=>Ne(e.oldest_s)}];function fm({lists:e}){let t=(i,s)=>{let l=pm(e.attention,s);return i.filter(({name:a})=>!l.has(a))},o=[...t(e.longest,"/queue").map(i=>({...i,kind:"\
queue",url:F("/queue",{name:i.name}),size:i.available})),...t(e.lagging_groups,"/group").map(i=>({...i,kind:"group",url:F("/group",{name:i.name}),size:i.lag})),...t(e.behind,"/subscriptions").map(i=>({
...i,kind:"subscription",url:Nr(i.name),size:i.behind}))];if(o.length===0)return null;let r=e.attention.length>0?"Other backlogs":"Largest backlogs";return n(X,{title:r,children:n(ce,{label:r,columns:ob,
rows:o,rowKey:i=>i.url,empty:""})})}function gm({cluster:{problems:e}}){return e.length===0?null:n(X,{title:"Cluster problems",children:n("ol",{class:"overview-problems",children:e.map(({level:t,text:o,advice:r,for_s:i})=>n("li",{class:t,
children:[n("h3",{children:n(Ft,{text:o})}),n("p",{children:n(Ft,{text:r})}),n("small",{class:"muted",children:[t,", for ",Ne(i)]})]},o))})})}function rb({disk:{free:e,total:t,low:o}}){return n(v,{children:[
n("meter",{"aria-label":"Used disk space",max:t,value:t-e}),be(e)," free ",o&&n(oe,{notes:[{level:"critical",text:"low"}]})]})}var ib=[{title:"Node",cell:e=>e.name},{title:"State",cell:e=>n(oe,{notes:e.
notes})},{title:"Client address",cell:e=>e.client_address},{title:"Version",cell:e=>e.version||"\u2013"},{title:"Shards led",isNumber:!0,cell:e=>k(e.leaders)},{title:"Replicas",isNumber:!0,cell:e=>k(e.
replicas)},{title:"Disk",cell:({disk:e})=>e?n(rb,{disk:e}):"\u2013"}];function hm({cluster:e}){return n(X,{title:"Nodes",children:n(ce,{label:"Nodes",columns:ib,rows:e?.nodes??[],rowKey:t=>t.name,empty:"\
Viewing nodes and their problems requires permission to describe the cluster."})})}function sb({overview:e,isFresh:t}){let{cluster:o,attention:r,silent:i,is_complete:s}=e;return i.length>0?n(gn,{nodes:i}):s?!t||r.length>0||o?.problems.length?null:n("p",{class:"overview-healthy",children:o?
`Nothing needs attention. All ${k(o.shards)} shards have a leader and all their replicas.`:"None of the queues, groups and subscriptions that you may see needs attention."}):n("p",{class:"caution",children:"\
Some figures have not been reported, so problems may be missing."})}function lb({overview:{topics:e,queues:t,groups:o,is_complete:r}}){let i=l=>r||l==="\u2013"?l:`\u2265 ${l}`,s=(l,a,c=k)=>l.count===0?
"0":i(c(a));return n(X,{title:"Activity",children:[n(Sn,{figures:[["Topics",k(e.count)],["Produced/s",s(e,e.flow?.records_in,Je)],["Read/s",s(e,e.flow?.records_out,Je)],["Groups",i(k(o))]]}),n(Sn,{figures:[
["Queues",k(t.count)],["Sent/s",s(t,t.flow?.records_in,Je)],["Delivered/s",s(t,t.flow?.records_out,Je)],["Available",s(t,t.available)],["Leased",s(t,t.leased)],["Scheduled",s(t,t.scheduled)],["Dead le\
tters",s(t,t.dead_letters)]]})]})}function bm(){let e=ie("overview"),{isStale:t}=dt();return n(me,{title:"Overview",children:n(fe,{state:e,children:o=>n(v,{children:[n(sb,{overview:o,isFresh:!e.error&&
!t}),o.cluster&&n(gm,{cluster:o.cluster}),n(dm,{findings:o.attention}),n(lb,{overview:o}),o.cluster&&n(Zt,{kind:"cluster",isCompact:!0}),n(fm,{lists:o}),n(hm,{cluster:o.cluster})]})})})}function _m({name:e,value:t}){let[o,r]=[/_ms(_|$)/.test(e),/_bytes(_|$)/.test(e)];if(t==="-1"&&(o||r))return"no limit";if(Number(t)>=1e3)return o?Ne(Number(t)/1e3):r?be(Number(t)):void 0}var ab=[{title:"\
Setting",cell:e=>e.name},{title:"Value",cell:e=>n(v,{children:[n(x,{name:e.value||"\u2013"}),_m(e)&&n("span",{class:"muted",children:[" (",_m(e),")"]}),!e.is_default&&n(oe,{notes:[{level:"notice",text:"\
changed"}]})]})}];function wi({settings:e}){return n(ce,{label:"Values of the settings",columns:ab,rows:[...e].sort((t,o)=>Number(t.is_default)-Number(o.is_default)),rowKey:t=>t.name,empty:"Viewing se\
ttings requires a permission that you do not have."})}function Si({settings:e}){let[t]=B(e);return n(v,{children:[n("p",{class:"hint",children:"An empty field selects the default. Durations and sizes \
take units, such as 7d or 64MiB."}),n("div",{class:"settings-fields",children:t.map(({name:o,value:r,is_default:i})=>n(R,{label:o,children:[n("input",{name:`setting.${o}`,autocomplete:"off",defaultValue:i?
"":r,placeholder:i?r:"default"}),n("input",{type:"hidden",name:`initial.${o}`,value:i?"":r})]},o))})]})}function xi(e,t){let o={},r=[];for(let{name:i}of t){let[s,l]=[e[`setting.${i}`],e[`initial.${i}`]];
s!==l&&(s.trim()?o[i]=s.trim():r.push(i))}return{set:o,reset:r}}var Vn=(e,t)=>e.settings.find(o=>o.name===t)?.value??"",Ni=({available:e,leased:t,scheduled:o,moving:r})=>e+t+o+r,cb=new Map([["","Not a dead letter"],["rejected","Rejected"],["expired","Expired"],["m\
axlen","Queue full"],["delivery_limit","Attempts exhausted"]]),Qo=e=>cb.get(e)??e;function ub({queue:e,onChange:t}){let o=Vn(e,"fifo")==="true",r=Number(Vn(e,"priority_max")),i=async(s,l)=>{let{id:a,is_duplicate:c}=await re("queue/send",{name:e.name,content:await Fo(s,l),delay_ms:s.
delay?Math.round(Number(s.delay)*1e3):null,priority:Number(s.priority??0),group:s.group??""});return t(),c?`Not stored: a duplicate of message ${a}.`:`Sent message ${a}.`};return n(ge,{label:"Send mes\
sage",confirm:"Send",isAllowed:e.can.write,onSubmit:i,children:[n(Do,{}),n(R,{label:"Delay in seconds",children:n("input",{name:"delay",type:"number",min:0,max:1e9,step:"any"})}),r>0&&n(R,{label:"Prio\
rity",hint:`0 to ${r}. Higher is delivered first.`,children:n("input",{name:"priority",type:"number",min:0,max:r})}),(o||Vn(e,"fair_groups")==="true")&&n(R,{label:"Group",children:n("input",{name:"gro\
up",required:o,autocomplete:"off"})})]})}function ym({stats:e},t){let o=t?"available, scheduled and leased":"available and scheduled",r=e&&e.available+e.scheduled+(t?e.leased:0);return`all ${o} messag\
es${r===null?"":` (now ${K(r,"message")})`}`}function mb({queue:e,onChange:t}){let{name:o}=e,r=Vn(e,"purge_scope")==="all",i=async()=>{let{purged:s}=await re("queue/purge",{name:o});return t(),`Purged\
 ${K(s,"message")}.`};return n(ge,{label:"Purge",isAllowed:e.can.delete,isDestructive:!0,onSubmit:i,children:[n("p",{children:["This permanently deletes ",ym(e,r)," from ",n(x,{name:o}),", whatever th\
e filter. ",!r&&"Leased messages stay."]}),n("p",{children:"Dead letters whose target is missing or full are also deleted."})]})}function pb({queue:e}){let{name:t}=e,o=async()=>{await re("queue/delete",
{name:t}),de("/queues")};return n(ge,{label:"Delete queue",isAllowed:e.can.delete,isDestructive:!0,typeName:t,onSubmit:o,children:[n("p",{children:["This permanently deletes the queue, its bindings, a\
nd ",ym(e,!0),"."]}),e.is_dead_letter&&n("p",{class:"caution",children:"The dead letters of other queues will have no target."})]})}function vm(e){return n(v,{children:[n(ub,{...e}),n(mb,{...e}),n(pb,
{queue:e.queue})]})}function wm({queue:{name:e,settings:t,can:o}}){let r=async s=>{await re("queue/alter",{name:e,...xi(s,t)})},i=n(ge,{label:"Edit settings",confirm:"Save",isAllowed:o.alter,onSubmit:r,
children:[n("p",{class:"caution",children:"Limits apply to stored messages at once: a lower retention_ms or time_to_live_ms can remove them."}),n(Si,{settings:t})]});return n(X,{title:"Settings",actions:i,
children:n(wi,{settings:t})})}var Sm=20;function db(e,t){let o=new Map(e.map(r=>[r.filter,r]));for(let r of t){let i=o.get(r.filter)??{...r,count:0};o.set(r.filter,{...r,count:i.count+r.count,oldest_ms:Math.min(i.oldest_ms,r.oldest_ms),
newest_ms:Math.max(i.newest_ms,r.newest_ms)})}return[...o.values()].sort((r,i)=>i.count-r.count)}var al=(e,t="")=>Ot("queue/summary",{name:e,filter:t},{rowsPerStep:1/0,merge:db});function uo(e,{stats:t}){
return{...e,remaining:t&&Math.max(Ni(t)-e.scanned,0)}}function cl(e,t){let o=xe(t);_e(()=>{o.current!==t&&e.restart(),o.current=t},[t])}function fb({group:{reason:e,filter:t}}){let o=W();return n("a",
{href:F("/queue",{name:o.name,tab:"messages",filter:t}),"aria-current":t===o.filter?"true":void 0,children:n(x,{name:Qo(e)})})}var gb=[{title:"Reason",cell:e=>n(fb,{group:e})},{title:"Origin",cell:({origin:e})=>e?
n(x,{name:e,page:"/queue"}):"\u2013"},{title:"Messages",isNumber:!0,cell:e=>k(e.count)},{title:"Oldest",cell:e=>ae(e.oldest_ms)},{title:"Newest",cell:e=>ae(e.newest_ms)}];function xm({queue:e,revision:t}){
let o=al(e.name);cl(o,t);let r=o.rows.length-Sm;return n(X,{title:"Why messages failed",children:[n("div",{class:"queue-summary",children:n(ce,{label:"Reasons",columns:gb,rows:o.rows.slice(0,Sm),rowKey:i=>i.
filter,empty:o.next===null?"No dead letters.":"None found so far."})}),r>0&&n("p",{class:"hint",children:["Smaller groups that are not shown: ",k(r),"."]}),n(kt,{scan:uo(o,e)})]})}var Nm=1e3;function hb({name:e,ids:t=[],onChange:o}){let[r,i]=B(),s=xe(!1),l=()=>{s.current=!0};return _e(()=>l,[]),{progress:r,start:async()=>{let c={deleted:0,skipped:0,isRunning:!0};try{for(let p=0;p<
t.length&&!s.current;p+=Nm){i({...c});let d={name:e,ids:t.slice(p,p+Nm)},g=await re("queue/delete-messages",d);c.deleted+=g.deleted,c.skipped+=g.skipped}}catch(p){c.error=Nt(p)}i({...c,isRunning:!1}),
o()},stop:l}}function ul(e){let{progress:t,start:o,stop:r}=hb(e),{ids:i,children:s}=e,l=i?.length??0,a=K(l,"message"),c=`This permanently deletes ${a}, even if leased. Later arrivals stay.`;return n(v,
{children:[!t&&s,t?.isRunning&&n("progress",{"aria-label":"Deletion",max:l,value:t.deleted+t.skipped}),n("p",{role:"status",children:[t?`Deleted ${k(t.deleted)} of ${a}.`:i&&c,!!t?.skipped&&` Skipped ${k(
t.skipped)} (already gone, moving or in a transaction).`]}),n(Ue,{error:t?.error}),n("div",{class:"actions",children:[n(zt,{label:t&&!t.isRunning?"Close":"Cancel"}),!t&&n("button",{type:"button",class:"\
destructive",disabled:l===0,onClick:o,children:["Delete ",i&&a]}),t?.isRunning&&n("button",{type:"button",onClick:r,children:"Stop"})]})]})}function km({queue:e,filter:t,onChange:o}){let{name:r}=e,s=Ot(
"queue/ids",{name:r,filter:t},{rowsPerStep:1/0,merge:(d,g)=>[...d,...g]}),{isRunning:l,rows:a,next:c}=s,p=wn(()=>l?void 0:a.flat(),[l,a]);return n(ul,{name:r,ids:p,onChange:o,children:n("div",{children:[
n(kt,{scan:uo(s,e)}),!l&&c!==null&&n("p",{class:"caution",children:"The scan is incomplete. Only the messages found so far are deleted."})]})})}var Tm=20,bb=[{title:"Original queue",cell:([e])=>e?n(x,{name:e}):"None"},{title:"Matching messages",isNumber:!0,cell:([,e])=>k(e)}];function _b({queue:e,filter:t}){let o=al(e.name,t),r=new Map;for(let l of o.
rows)r.set(l.origin,(r.get(l.origin)??0)+l.count);let i=[...r].sort(([,l],[,a])=>a-l),s=i.length-Tm;return n(v,{children:[n(ce,{label:"Destinations",columns:bb,rows:i.slice(0,Tm),rowKey:([l])=>l,empty:"\
No matching message found."}),s>0&&n("p",{class:"hint",children:["Queues that are not shown: ",k(s),"."]}),o.next!==null&&n(kt,{scan:uo(o,e)})]})}function yb({task:e}){if(!e||e.is_active)return n("pro\
gress",{"aria-label":"Preview",max:e?.total||1,value:e?.examined??0});let{moved:t,stranded:o,filter_errors:r,target:i,status:s,failure:l}=e;return s!=="completed"?n(Ue,{error:new Error(l??`The preview\
 has ended: ${s}.`)}):n(v,{children:[n("p",{children:["Would move ",n("strong",{children:K(t,"message")})," to"," ",i?n(x,{name:i}):"their original queues",". Only available messages move. While a tar\
get is full, the redrive waits for room."]}),o>0&&n("p",{class:"caution",children:[K(o,"message")," would stay: without an existing target, too large for it, or an expired request."]}),r>0&&n("p",{class:"\
caution",children:["The filter fails on ",K(r,"message"),", which would stay."]})]})}async function vb(e,t,o){let{next:r}=await oo("queue/follow",{name:e}),i=`meta.offset < ${r}${t&&` && (${t})`}`,s={
name:e,filter:i,target:o,dry_run:!0},{number:l}=await re("queue/redrive",s);return{number:l,filter:i}}function Cm({queue:e,filter:t}){let{name:o}=e,[r,i]=B({}),{preview:s,isBusy:l,error:a}=r,c=s?.number,
p=e.redrives?.find(w=>w.number===c),d=p?.status==="completed"?p.moved:void 0,g=c!==void 0&&(!p||p.is_active),_=xe(void 0);_.current=g?c:void 0,_e(()=>()=>{let w={name:o,number:_.current};w.number&&re(
"queue/cancel-redrive",w).catch(()=>{})},[]);let b=async w=>{if(l||g)return;let{target:C,rate:A}=ft(w);i({preview:s,isBusy:!0});try{if(!s||d===void 0)i({preview:await vb(o,t,C)});else{let V={filter:s.
filter,per_second:Number(A),max:d};await re("queue/redrive",{name:o,target:C,...V}),w.closest("dialog")?.close()}}catch(V){i({preview:s,error:Nt(V)})}};return n("form",{onSubmit:w=>{w.preventDefault(),
b(w.currentTarget)},children:[n(R,{label:"Target queue",hint:"Empty: the queue in which each message failed.",children:n("input",{name:"target",autocomplete:"off",readOnly:l||g,onInput:()=>i({})})}),n(
R,{label:"Messages per second",children:n("input",{name:"rate",type:"number",min:1,max:1e9,placeholder:"unlimited"})}),n("div",{role:"status",children:c&&n(yb,{task:p})}),s&&p&&!p.target&&n(_b,{queue:e,
filter:s.filter}),n(Ue,{error:a}),n("div",{class:"actions",children:[n(zt,{label:"Cancel"}),n("button",{type:"submit",class:"primary",disabled:d===0,"aria-busy":l||g,children:d===void 0?"Preview":`Red\
rive ${K(d,"message")}`})]})]})}function wb({queue:e,opened:t,onChange:o}){let{verb:r,filter:i,ids:s}=t;return r==="Redrive"?n(Cm,{queue:e,filter:i}):s?n(ul,{name:e.name,ids:s,onChange:o}):n(km,{queue:e,filter:i,onChange:o})}function Pm({
queue:e,selection:t,scope:o,onChange:r,children:i}){let{session:s}=dt(),[l,a]=B(),c=(g,_)=>{let b=s?.write_refusal??_;return n("button",{type:"button",class:g==="Delete"?"risky":void 0,disabled:b!==void 0,
title:b,onClick:()=>a({...t,verb:g,scope:o}),children:[g," ",o]})},d=e.redrives?.some(g=>g.is_active&&!g.dry_run)?"a redrive is running":void 0;return n(v,{children:[n("div",{class:"toolbar",children:[
c("Redrive",e.can.write?d:"permission required"),c("Delete",e.can.delete?void 0:"permission required"),i]}),l&&n(Nn,{title:`${l.verb} ${l.scope}`,onClose:()=>a(void 0),children:[!l.ids&&l.filter&&n("p\
re",{children:l.filter}),n(wb,{queue:e,opened:l,onChange:r})]})]})}var Sb={title:"Stored",cell:e=>ae(e.sent_ms)},xb=[{title:"State",cell:e=>e.state},{title:"Deliveries",isNumber:!0,cell:e=>k(e.deliveries)}],Nb=[{title:"Reason",cell:({reason:e})=>e?Qo(e):"\u2013"},{title:"\
Origin",cell:({origin:e})=>e?n(x,{name:e}):"\u2013"},{title:"Error",cell:({error:e})=>e?n("bdi",{class:"queue-error",children:e}):"\u2013"}],kb={title:"Key",cell:e=>n(Qt,{content:e.key,absent:"\u2013"})},
Tb={title:"Body",cell:e=>n(Qt,{content:e.body})},ki={title:"Message",cell:({id:e})=>n("a",{href:pe({tab:"messages",id:e}),children:e})};function ml(e){let t=e.some(r=>r.reason),o=e.every(r=>r.state===
"available"&&r.deliveries===0);return[Sb,...t&&o?[]:xb,...t?Nb:[],...e.some(r=>r.key)?[kb]:[],Tb]}var Am=e=>e?.match(/^\d+$/)?.[0];function pl(){let{filter:e,key:t,from:o,since:r}=W(),[i,s]=[Am(o),Am(r)],l=[e?.includes("//")?`${e}
`:e,t&&`key == ${JSON.stringify(t)}`,i&&`meta.offset >= ${i}`,s&&`meta.timestamp_ms >= ${s}`].filter(Boolean);return{filter:(l.length>1?l.map(c=>`(${c})`):l).join(" && "),from:i,since_ms:s}}function Cb(e){
let{since:t,...o}=ft(e);de(pe({...o,since:t&&new Date(t).getTime()}))}function Vm(){let{filter:e,key:t,from:o,since:r}=W(),i=xe(null);return _e(()=>i.current?.reset(),[e,t,o,r]),n("form",{ref:i,class:"\
toolbar queue-criteria","aria-label":"Find messages",onSubmit:s=>{s.preventDefault(),Cb(s.currentTarget)},children:[n(R,{label:"Filter (CEL)",children:n("input",{type:"search",name:"filter",defaultValue:e??
"",placeholder:'body.total > 100 && headers.kind == "photo"',spellcheck:!1})}),n(R,{label:"Key",children:n("input",{name:"key",size:12,defaultValue:t??""})}),n(R,{label:"From offset",children:n("input",
{name:"from",size:8,inputMode:"numeric",pattern:"\\d*",defaultValue:o??""})}),n(R,{label:"From time",children:n("input",{name:"since",type:"datetime-local",step:1,min:"1970-01-02T00:00",defaultValue:r?
ae(Number(r)).replace(" ","T"):""})}),n("button",{type:"submit",children:"Apply"}),(e||t||o||r)&&n("a",{href:pe({filter:null,key:null,from:null,since:null}),children:"Clear"})]})}function Pb({message:e}){let{reason:t,origin:o,error:r,state:i,until_ms:s,key:l,group:a,deliveries:c,failures:p}=e,d=!t||c>0;return n(Be,{facts:[["Reason",t?Qo(t):void 0],["Error",r?n(x,{name:r}):void 0],
["Origin",o?n(x,{name:o,page:"/queue"}):void 0],["State",s?`${i} until ${ae(s)}`:i],["Stored",ae(e.sent_ms)],["Deliveries",d?`${k(c)} (${k(p)} failed)`:void 0],["Offset",e.offset],["Key",l?n(Qt,{content:l}):
void 0],["Group",a?n(x,{name:a}):void 0],["Priority",e.priority||void 0]]})}function Em({name:e,id:t}){let o=ie("queue/message",{name:e,id:t},{intervalMs:0}),r=()=>de(pe({id:null}),{replace:!0});return n(
Nn,{title:`Message ${t}`,onClose:r,children:[n("div",{class:"toolbar",children:[n(zt,{}),n("a",{href:F("/messages",{id:t}),children:"History of this message"})]}),n(fe,{state:o,children:({message:i,headers:s})=>n(
v,{children:[n(Pb,{message:i}),n("h3",{class:"queue-part",children:"Body"}),n(Cn,{content:i.body,label:"Body",download:F("/api/queue/body",{name:e,id:t}),fileName:`message-${t}`}),n("h3",{class:"queue\
-part",children:"Headers"}),n(Xr,{headers:s})]})})]})}var Ab=200;function Vb({name:e}){let{filter:t}=pl(),r=Ot("queue/follow",{name:e,filter:t},{rowsPerStep:1/0,merge:(i,s)=>[...[...s].reverse(),...i].slice(0,Ab)});return n(v,{children:[n("p",{class:"hin\
t",children:"Newest first, at most 50 per second. A message that is settled within a second may not appear."}),n(ce,{label:"New messages",columns:[ki,...ml(r.rows)],rows:r.rows,rowKey:i=>i.id,empty:r.
next?"Waiting for new messages\u2026":"Finding the end of the queue\u2026"}),!r.isRunning&&n(kt,{scan:r})]})}function Eb(e,t){let o=r=>t(e.includes(r)?e.filter(i=>i!==r):[...e,r]);return{...ki,cell:r=>n(
"span",{class:"queue-select",children:[n("input",{type:"checkbox","aria-label":`Select ${r.id}`,checked:e.includes(r.id),onChange:()=>o(r.id)}),ki.cell(r)]})}}function Mb(e){let t=Math.max(...e.map(o=>o.
sent_ms));return{ids:e.map(o=>o.id),filter:`meta.offset in [${e.map(o=>o.offset)}] && meta.timestamp_ms <= ${t}`}}function Rb({queue:e,revision:t,onChange:o,onDeadLetters:r}){let i=pl(),s=Ot("queue/me\
ssages",{name:e.name,...i});cl(s,t);let l=s.rows.some(b=>b.reason);_e(()=>l?r():void 0,[l]);let[a,c]=B([]);_e(()=>c([]),[i.filter]);let p=s.rows.filter(b=>a.includes(b.id)),d=p.length>0?Mb(p):{filter:i.
filter},g=p.length>0?`${k(p.length)} selected`:i.filter?"all matching":"all",_=i.filter?"No message matches.":"The queue is empty. Use Send message to add one.";return n(v,{children:[n(Pm,{queue:e,selection:d,
scope:g,onChange:o,children:p.length>0&&n("button",{type:"button",onClick:()=>c([]),children:"Clear selection"})}),n(ce,{label:"Stored messages",columns:[Eb(a,c),...ml(s.rows)],rows:s.rows,rowKey:b=>b.
id,empty:s.next===null?_:"None found so far."}),"filter_errors"in s&&s.filter_errors!==0&&n("p",{class:"hint",children:["The filter fails on some messages, which do not match. Use ",n("code",{children:"\
has(body.total)"})," ","for an optional JSON field."]}),n(kt,{scan:i.from||i.since_ms?s:uo(s,e)})]})}function Lb(e){let t=e.redrives?.find(s=>!s.dry_run&&!s.is_active)?.number,[o,r]=B(t),i=xe(t);return _e(
()=>{e.stats?.moving===0&&r(i.current),i.current=t},[e]),`${t} ${o}`}function Mm({queue:e,revision:t}){let{id:o,follow:r}=W(),[i,s]=B(0),[l,a]=B(!1),c=[t,i,Lb(e)].join(),p=n("button",{type:"button",onClick:()=>de(
pe({follow:r?null:!0})),children:r?"Stop following":"Follow live"});return n(v,{children:[(e.is_dead_letter||l)&&n(xm,{queue:e,revision:c}),n(X,{title:"Messages",actions:p,children:[n(Vm,{}),r?n(Vb,{name:e.
name}):n(Rb,{queue:e,revision:c,onChange:()=>s(d=>d+1),onDeadLetters:()=>a(!0)})]}),o&&n(Em,{name:e.name,id:o})]})}var Db={running:"notice",completed:"good",cancelling:"warning",cancelled:"warning",failed:"critical"};function Rm({task:{status:e,failure:t}}){return e==="running"&&t?n(oe,{notes:[{level:"warning",text:"\
waiting"}]}):n(oe,{notes:[{level:Db[e],text:e}]})}function Lm({task:{target:e}}){return e?n(x,{name:e,page:"/queue"}):n("span",{children:"the original queues"})}function Dm({queue:e}){let{session:t}=dt(),
[o,r]=B(),[i]=B(e.redrives?.find(p=>!p.is_active&&!p.dry_run)?.number),s=e.redrives?.find(p=>p.is_active||!p.dry_run);if(!s||s.number===i)return null;let l=s.dry_run?"Preview: would redrive":"Redrove",
a=s.is_active?0:Math.min(e.stats?.moving??0,s.moved),c=()=>re("queue/cancel-redrive",{name:e.name,number:s.number}).then(()=>r(void 0),p=>r(Nt(p)));return n("section",{class:"card","aria-label":"Curre\
nt redrive",children:[n("div",{class:"toolbar queue-redrive",children:[n(Rm,{task:s}),n("p",{role:"status",children:[l," ",K(s.moved,"message")," to ",n(Lm,{task:s}),".",s.stranded>0&&` ${k(s.stranded)}\
 cannot be moved.`,a>0&&n("strong",{children:[" ",K(a,"message")," ",a===1?"has":"have"," not arrived yet."]})]}),s.is_active&&n(v,{children:[n("progress",{"aria-label":"Redrive",max:s.total||1,value:s.
examined}),n("p",{class:"hint",children:["Examined ",k(s.examined)," of ",k(s.total),"."]}),n("button",{type:"button",disabled:!e.can.read||!e.can.write||t?.write_refusal!==null,onClick:c,children:"Ca\
ncel redrive"})]})]}),n(Ue,{error:s.failure?new Error(s.failure):o})]})}var Fb=[{title:"Started",cell:e=>ae(e.started_ms)},{title:"Status",cell:e=>n(Rm,{task:e})},{title:"Target",cell:e=>n(Lm,{task:e})},
{title:"Moved",isNumber:!0,cell:e=>k(e.moved)},{title:"Not movable",isNumber:!0,cell:e=>k(e.stranded)},{title:"Reason",cell:e=>e.failure&&n(x,{name:e.failure})}];function Fm({queue:e}){let t=e.redrives?.
filter(o=>!o.dry_run)??[];return t.length===0?null:n(X,{title:"Recent redrives",children:n(ce,{label:"Redrives",columns:Fb,rows:t,rowKey:o=>o.number,empty:""})})}var Ob=3e4,Ib=[{title:"Exchange",cell:e=>n(x,{name:e.exchange,page:"/exchange"})},{title:"Key",cell:e=>e.key?n(x,{name:e.key}):"\u2013"},{title:"Conditions",cell:e=>e.has_conditions?"Headers or filter":
"\u2013"}];function $b({queue:{stats:e}}){let{active_consumer:t,processing_ms:o}=e??{};return n(X,{title:"Consumers",children:n(Be,{facts:[["Consumers",k(e?.consumers)],["Active consumer",t?n(x,{name:t}):
void 0],["Mean processing time",typeof o=="number"?`${k(o)} ms`:"\u2013"],["Totals since",ae(e?.created_ms)],["Sent",k(e?.sent)],["Delivered",k(e?.delivered)],["Acknowledged",k(e?.acknowledged)],["Exp\
ired leases",k(e?.leases_ended)],["Moved to other queues",k(e?.moved)],["Dropped",k(e?.dropped)]]})})}function Hb(e){let[t,o]=[Vn(e,"dead_letter"),Vn(e,"dead_letter_exchange")];return t?n(x,{name:t,page:"\
/queue"}):o?n(v,{children:["Exchange ",n(x,{name:o,page:"/exchange"})]}):"Nowhere: they are dropped"}function qb({links:{sources:e,source_count:t}}){return n("ul",{class:"queue-sources",children:[e.map(
o=>n("li",{children:n(x,{name:o,page:"/queue"})},o)),t>e.length&&n("li",{children:["and ",k(t-e.length)," more"]})]})}function Bb({queue:e}){let{name:t}=e,o=ie("queue/links",{name:t},{intervalMs:Ob}),
r=Vn(e,"schema_subject");return n(X,{title:"Routing",children:n(fe,{state:o,children:i=>n(v,{children:[n(Be,{facts:[["Dead letters go to",Hb(e)],["Dead letters come from",i.source_count?n(qb,{links:i}):
void 0],["Schema",r?n(x,{name:r,page:"/schema"}):void 0]]}),n(ce,{label:"Bindings",columns:Ib,rows:i.bindings,rowKey:s=>s.id,empty:"No exchange is bound to this queue."}),i.has_more_bindings&&n("p",{class:"\
hint",children:["Only the first ",i.bindings.length," bindings are shown."]})]})})})}function Om({queue:e}){return n(v,{children:[n(X,{title:"History",children:n(Zt,{kind:"queue",name:e.name})}),n("di\
v",{class:"pair",children:[n($b,{queue:e}),n(Bb,{queue:e})]}),n(Fm,{queue:e})]})}var Ub={critical:"error",warning:"caution"};function Gb({queue:{stats:e,flow:t}}){return n(Sn,{figures:[["Available",k(e?.available)],["Leased",k(e?.leased)],["Scheduled",k(e?.scheduled)],["Oldest",Ne(
e?.oldest_s)],["Consumers",k(e?.consumers)],["In/s",Je(t?.records_in)],["Out/s",Je(t?.records_out)],["Stored",be(e?.bytes)]]})}function Wb({queue:e,revision:t}){let{session:o}=dt(),{is_dead_letter:r,stats:i,
can:s}=e,[l]=B(r&&s.read&&!!i&&Ni(i)>0),a=["Overview",()=>n(Om,{queue:e})],c=["Settings",()=>n(wm,{queue:e})],p=[r?"Dead letters":"Messages",()=>s.read?n(Vt,{children:n(Mm,{queue:e,revision:t})}):n("p",
{class:"empty",children:"Viewing messages requires permission to read this queue."})];return l&&!o?.read_refusal?n(xn,{tabs:{messages:p,overview:a,settings:c}}):n(xn,{tabs:{overview:a,messages:p,settings:c}})}
function Im(){let{name:e=""}=W(),t=ie("queue",{name:e}),[o,r]=B(0),i=()=>r(l=>l+1),s=xe(void 0);return s.current=t.data?.stats?.created_ms??s.current,n(me,{title:e,kind:t.data?.is_dead_letter?"Dead-le\
tter queue":"Queue",actions:t.data&&n(vm,{queue:t.data,onChange:i}),children:n(fe,{state:t,children:l=>n(v,{children:[n("div",{children:l.problems.map(({level:a,text:c})=>n("p",{class:Ub[a]??"card",children:n(
Ft,{text:c})},c))}),n(Gb,{queue:l}),n(Dm,{queue:l}),n(Wb,{queue:l,revision:o})]},s.current)})})}function Kb(e){let o=e.split(/\r?\n/).filter(r=>r.trim()!=="").map(r=>{let i=r.indexOf("=");if(i<1)throw new Error(`The setting ${JSON.stringify(r)} is not name=value.`);return[r.slice(0,i).trim(),r.slice(
i+1).trim()]});return Object.fromEntries(o)}async function zb({name:e,others:t,...o}){let r=Object.entries(o).filter(([,s])=>s!==""),i={...Kb(t),...Object.fromEntries(r)};await re("queue/create",{name:e,
settings:i}),de(F("/queue",{name:e}))}function $m(){return n(ge,{label:"Create queue",confirm:"Create",onSubmit:zb,children:[n(R,{label:"Name",children:n("input",{name:"name",required:!0,autocomplete:"\
off"})}),n(R,{label:"Dead-letter queue",hint:"Without one, rejected messages are dropped.",children:n("input",{name:"dead_letter",autocomplete:"off"})}),n(R,{label:"Maximum attempts",hint:"A message i\
s dead-lettered after its last attempt.",children:n("input",{name:"attempts_max",type:"number",min:1,placeholder:"unlimited"})}),n("label",{children:[n("input",{name:"fifo",type:"checkbox",value:"true"}),
" FIFO: deliver each group in order. This cannot be changed later."]}),n(R,{label:"Other settings",hint:"One name=value per line, such as lease_ms=5min.",children:n("textarea",{name:"others",rows:2,spellcheck:!1})})]})}var En=(e,t,o,r)=>({title:e,sort:t,cell:o,hint:r,isNumber:!0}),Qb=[{title:"Queue",sort:"name",cell:e=>n(v,{children:[n(x,{name:e.name,page:"/queue"}),n(oe,{notes:e.notes})]})},En("Available","-availab\
le",e=>k(e.available),"Can be received now"),En("Oldest","-oldest",e=>Ne(e.oldest_s),"Age of the oldest message"),En("Leased","-leased",e=>k(e.leased),"Delivered and not yet settled"),En("Scheduled","\
-scheduled",e=>k(e.scheduled),"Available at a later time"),En("Moving","-moving",e=>k(e.moving),"In transfer to another queue"),En("Consumers","consumers",e=>k(e.consumers)),En("In/s","-records_in",e=>Je(
e.flow?.records_in),"Messages stored"),En("Out/s","-records_out",e=>Je(e.flow?.records_out),"Messages delivered"),En("Stored","-bytes",e=>be(e.bytes),"Total size of the stored messages")];function Hm(){
return n(me,{title:"Queues",actions:n($m,{}),children:n(Ze,{path:"queues",label:"Queues",columns:Qb,rowKey:e=>e.name,empty:n(v,{children:["No queues yet. Create one here, or run ",n("code",{children:"\
kontiki queue create jobs"}),"."]})})})}var kr=2e3;function Ti(e,t){return ie("schema/version",{name:e,version:t},{intervalMs:0})}function dl({format:e,text:t,metadata:o,rule_set:r}){let i=[e==="Protobuf"?t.trimEnd():Lo(t),o&&`Metadata: ${Lo(
o)}`,r&&`Rules: ${Lo(r)}`];return Tn(i.filter(Boolean).join(`

`))}function fl({left:e,onClick:t}){return e>0?n("button",{type:"button",onClick:t,children:["Show more (",k(e)," lines left)"]}):null}function qm({definition:e}){let t=wn(()=>dl(e).split(`
`),[e]),[o,r]=B(kr);return n(v,{children:[e.references.length>0&&n("ul",{"aria-label":"References",children:e.references.map(({name:i,subject:s,version:l})=>n("li",{children:[n(x,{name:i})," refers to",
" ",n("a",{href:F("/schema",{name:s,version:l}),children:[n(x,{name:s}),", version ",l]})]},i))}),n("section",{"aria-label":"Schema text",children:n("pre",{children:t.slice(0,o).join(`
`)})}),n(fl,{left:t.length-o,onClick:()=>r(o+kr)})]})}var jb=0,Bm=0;function Ci(e){if(++jb%10==0&&Date.now()-Bm>=50){Bm=Date.now(),setTimeout(e,0);return}let{port1:t,port2:o}=new MessageChannel;t.onmessage=()=>{t.close(),e()},o.postMessage(void 0)}var Tr=class e{diff(t,o,r={}){let i;typeof r=="function"?(i=r,r={}):"callback"in r&&(i=r.callback);let s=this.castInput(t,r),l=this.castInput(o,r),a=this.removeEmpty(this.tokenize(s,r)),c=this.removeEmpty(
this.tokenize(l,r));return this.diffWithOptionsObj(a,c,r,i)}diffWithOptionsObj(t,o,r,i){var s;let l=z=>{let U=[];for(let j=z;j;){let O=j.previousComponent;delete j.previousComponent,U.push(j),j=O}U.reverse(),
b&&(U=this.expandDiscarded(U,b,r));let L=this.buildValues(U,o,t);if(L=this.postProcess(L,r),i){Ci(function(){i(L)});return}else return L},a=1,c=t.length+o.length;r.maxEditLength!=null&&(c=Math.min(c,r.
maxEditLength));let p=(s=r.timeout)!==null&&s!==void 0?s:1/0,d=Date.now()+p,g=t.map(z=>this.normalizeToken(z,r)),_=o.map(z=>this.normalizeToken(z,r)),b=this.buildDiscardPlan(t,o,g,_,r),w=b?b.discard.oldSkNorm:
g,C=b?b.discard.newSkNorm:_,A=C.length,V=w.length;if(b&&(c-=b.discard.discardedOld+b.discard.discardedNew),c<0){i&&Ci(function(){i(void 0)});return}let N={oldPos:-1,lastComponent:void 0},E=this.extractCommon(
N,C,w,0,r);if(N.oldPos+1>=V&&E+1>=A)return l(N.lastComponent);let T=A+1,Q=new Array(V+A+3);Q[T]=N;let I=-1/0,le=1/0;N.oldPos+1>=V&&(le=-1),E+1>=A&&(I=1);let te=()=>{for(let z=Math.max(I,-a);z<=Math.min(
le,a);z+=2){let U,L=Q[T+z-1],j=Q[T+z+1];L&&(Q[T+z-1]=void 0);let O=j&&j.oldPos-z<A,ne=L&&L.oldPos+1<V;if(!O&&!ne){Q[T+z]=void 0;continue}if(!ne||O&&L.oldPos<j.oldPos?U=this.addToPath(j,!0,!1,0,r):U=this.
addToPath(L,!1,!0,1,r),E=this.extractCommon(U,C,w,z,r),U.oldPos+1>=V&&E+1>=A)return l(U.lastComponent)||!0;Q[T+z]=U,U.oldPos+1>=V&&(le=Math.min(le,z-1)),E+1>=A&&(I=Math.max(I,z+1))}a++};if(i)(function z(){
Ci(function(){if(a>c||Date.now()>d)return i(void 0);te()||z()})})();else for(;a<=c&&Date.now()<=d;){let z=te();if(z)return z}}addToPath(t,o,r,i,s){let l=t.lastComponent;return l&&!s.oneChangePerToken&&
l.added===o&&l.removed===r?{oldPos:t.oldPos+i,lastComponent:{count:l.count+1,added:o,removed:r,previousComponent:l.previousComponent}}:{oldPos:t.oldPos+i,lastComponent:{count:1,added:o,removed:r,previousComponent:l}}}extractCommon(t,o,r,i,s){
let l=o.length,a=r.length,c=t.oldPos,p=c-i,d=0;for(;p+1<l&&c+1<a&&this.equals(r[c+1],o[p+1],s);)p++,c++,d++,s.oneChangePerToken&&(t.lastComponent={count:1,previousComponent:t.lastComponent,added:!1,removed:!1});
return d&&!s.oneChangePerToken&&(t.lastComponent={count:d,previousComponent:t.lastComponent,added:!1,removed:!1}),t.oldPos=c,p}equals(t,o,r){return r.comparator?r.comparator(t,o):t===o}normalizeToken(t,o){
return o.ignoreCase&&typeof t=="string"?t.toLowerCase():t}buildDiscardPlan(t,o,r,i,s){if(s.comparator||this.equals!==e.prototype.equals)return;let l=Math.min(r.length,i.length),a=0;for(;a<l&&r[a]===i[a];)
a++;let c=new Set;for(let b=a;b<r.length;b++)c.add(r[b]);let p=new Set;for(let b=a;b<i.length;b++)p.add(i[b]);function d(b,w){let C=[],A=[];for(let V=a;V<b.length;V++)!Number.isNaN(b[V])&&w.has(b[V])&&
(C.push(b[V]),A.push(V));return{skNorm:C,skToOrig:A}}let g=d(r,p),_=d(i,c);return{prefixLen:a,discard:{oldSkNorm:g.skNorm,newSkNorm:_.skNorm,oldSkToOrig:g.skToOrig,newSkToOrig:_.skToOrig,discardedOld:r.
length-a-g.skNorm.length,discardedNew:i.length-a-_.skNorm.length}}}expandDiscarded(t,o,r){let{prefixLen:i,discard:s}=o,l=i+s.discardedOld+s.oldSkNorm.length,a=i+s.discardedNew+s.newSkNorm.length,c=[];
function p(w,C,A){if(r.oneChangePerToken)for(let V=0;V<w;V++)c.push({added:C,removed:A,count:1});else w&&c.push({added:C,removed:A,count:w})}p(i,!1,!1);let d=0,g=0,_=i,b=i;for(let w of t)if(w.added)g+=
w.count;else if(w.removed)d+=w.count;else{let C=0;for(let A=0;A<w.count;A++){let V=s.oldSkToOrig[d++],N=s.newSkToOrig[g++];(V!==_||N!==b)&&(p(C,!1,!1),C=0,p(V-_,!1,!0),p(N-b,!0,!1)),C++,_=V+1,b=N+1}p(
C,!1,!1)}return p(l-_,!1,!0),p(a-b,!0,!1),c}removeEmpty(t){let o=[];for(let r=0;r<t.length;r++)t[r]&&o.push(t[r]);return o}castInput(t,o){return t}tokenize(t,o){return Array.from(t)}join(t){return t.join(
"")}postProcess(t,o){return t}get useLongestToken(){return!1}buildValues(t,o,r){let i=t.length,s=0,l=0,a=0;for(;s<i;s++){let c=t[s];if(c.removed)c.value=this.join(r.slice(a,a+c.count)),a+=c.count;else{
if(!c.added&&this.useLongestToken){let p=o.slice(l,l+c.count);p=p.map(function(d,g){let _=r[a+g];return _.length>d.length?_:d}),c.value=this.join(p)}else c.value=this.join(o.slice(l,l+c.count));l+=c.count,
c.added||(a+=c.count)}}return t}};var gl=class extends Tr{constructor(){super(...arguments),this.tokenize=Jb}normalizeToken(t,o){return t=super.normalizeToken(t,o),o.ignoreWhitespace?(!o.newlineIsToken||!t.includes(`
`))&&(t=t.trim()):o.ignoreNewlineAtEof&&!o.newlineIsToken&&t.endsWith(`
`)&&(t=t.slice(0,-1)),t}},Yb=new gl;function hl(e,t,o){return Yb.diff(e,t,o)}function Jb(e,t){if(t.stripTrailingCr&&(e=e.replace(/\r\n/g,`
`)),t.newlineIsToken){let o=e.split(/(\n|\r\n)/);return o[o.length-1]||o.pop(),o}return e.match(/.*?\n|.+$/gs)||[]}function bl(e,t,o,r,i,s,l){let a;l?typeof l=="function"?a={callback:l}:a=l:a={};let{context:c=4}=a;if(a.newlineIsToken)throw new Error("newlineIsToken may not be used with patch-generation functions, \
only with diffing functions");if(a.callback){let{callback:d}=a;hl(o,r,{...a,callback:g=>{let _=p(g);d(_)}})}else return p(hl(o,r,a));function p(d){if(!d)return;d.push({value:"",lines:[]});function g(N){
return N.map(function(E){return" "+E})}let _=[],b=0,w=0,C=[],A=1,V=1;for(let N=0;N<d.length;N++){let E=d[N],T=E.lines||Zb(E.value);if(E.lines=T,E.added||E.removed){if(!b){let Q=d[N-1];b=A,w=V,Q&&(C=c>
0?g(Q.lines.slice(-c)):[],b-=C.length,w-=C.length)}for(let Q of T)C.push((E.added?"+":"-")+Q);E.added?V+=T.length:A+=T.length}else{if(b)if(T.length<=c*2&&N<d.length-2)for(let Q of g(T))C.push(Q);else{
let Q=Math.min(T.length,c);for(let le of g(T.slice(0,Q)))C.push(le);let I={oldStart:b,oldLines:A-b+Q,newStart:w,newLines:V-w+Q,lines:C};_.push(I),b=0,w=0,C=[]}A+=T.length,V+=T.length}}for(let N of _)for(let E=0;E<
N.lines.length;E++)N.lines[E].endsWith(`
`)?N.lines[E]=N.lines[E].slice(0,-1):(N.lines.splice(E+1,0,"\\ No newline at end of file"),E++);return{oldFileName:e,newFileName:t,oldHeader:i,newHeader:s,hunks:_}}}function Zb(e){let t=e.endsWith(`
`),o=e.split(`
`).map(r=>r+`
`);return t?o.pop():o.push(o.pop().slice(0,-1)),o}var Xb=500,e_=3;function Um(e){let t=e.references.map(({name:o,subject:r,version:i})=>`Reference ${o}: ${r}, version ${i}
`);return`${Tn(t.join(""))}${dl(e)}
`}function t_(e,t){let[o,r]=[Um(e),Um(t)],s=bl("","",o,r,"","",{context:e_,timeout:Xb})?.hunks;if(!s?.length)return s&&[];let l=p=>p>0?[`@${K(p,"unchanged line")}`]:[],a=1;return[...s.flatMap(p=>{let d=p.
oldStart-a;return a=p.oldStart+p.oldLines,[...l(d),...p.lines]}),...l(o.split(`
`).length-a)]}function n_({line:e}){return e[0]==="+"?n("ins",{children:e}):e[0]==="-"?n("del",{children:e}):e[0]==="@"?n("span",{class:"schema-gap",children:e.slice(1)}):n("span",{children:e})}function o_({
older:e,newer:t}){let o=wn(()=>t_(e,t),[e,t]),[r,i]=B(kr);if(!o)return n("p",{class:"caution",children:["These versions differ too much to compare here. Save them with"," ",n("code",{children:"kontiki\
 schema get"}),", and compare the files."]});if(o.length===0)return n("p",{class:"empty",children:"No differences."});let s=l=>K(o.filter(a=>a[0]===l).length,"line");return n("section",{"aria-label":"\
Changed lines",children:[n("p",{class:"hint",children:[s("+")," added, ",s("-")," removed."]}),n("pre",{class:"schema-diff",children:o.slice(0,r).map((l,a)=>n(n_,{line:l},a))}),n(fl,{left:o.length-r,onClick:()=>i(
r+kr)})]})}function Gm({name:e,from:t,newer:o}){let r=Ti(e,t);return n(fe,{state:r,children:i=>n(o_,{older:i,newer:o})})}var Wm=5;function r_(e){return[{title:"Version",cell:({version:t,is_deleted:o})=>n(v,{children:[n("a",{class:"schema-version",href:pe({version:t,from:null}),"aria-current":String(t)===e?"true":void 0,
children:["Version ",t]}),n(oe,{notes:o?[{level:"notice",text:"deleted"}]:[]})]})},{title:"Label",cell:({label:t})=>n(x,{name:t})},{title:"Schema id",isNumber:!0,cell:({id:t})=>t},{title:"Format",cell:({
format:t})=>t},{title:"References",isNumber:!0,cell:({references:t})=>k(t)},{title:"Registered",cell:({created_ms:t})=>ae(t)}]}function Km({versions:e,current:t}){let[o,r]=B(!1);return n(v,{children:[
n(ce,{label:"Versions",columns:r_(t),rows:o?e:e.slice(0,Wm),rowKey:({version:i})=>i,empty:"No versions."}),e.length>Wm&&n("div",{class:"toolbar",children:n("button",{type:"button",onClick:()=>r(!o),children:o?
"Show fewer versions":`Show ${k(e.length)} versions`})})]})}function _l({label:e,versions:t,current:o,onChange:r}){let i=t.some(({version:s})=>String(s)===o);return n(R,{label:e,children:n("select",{value:o,
onChange:s=>r(s.currentTarget.value),children:[t.map(({version:s,label:l})=>n("option",{value:s,children:l?`${s} (${l})`:s},s)),!i&&n("option",{value:o,children:o})]})})}function i_({name:e,versions:t,current:o}){let r=t.find(({version:l})=>l<Number(o)),{from:i=String(r?.version??o)}=W(),s=Ti(e,o);return n(v,{children:[t.length>1&&n(X,{title:"Differences",children:[n(
"div",{class:"toolbar",children:[n(_l,{label:"From version",versions:t,current:i,onChange:l=>de(pe({from:l,version:o}))}),n(_l,{label:"To version",versions:t,current:o,onChange:l=>de(pe({from:i,version:l}))})]}),
s.data&&n(Gm,{name:e,from:i,newer:s.data})]}),n(X,{title:`Version ${o}`,children:n(fe,{state:s,children:l=>n(qm,{definition:l})})})]})}function s_({converters:e}){return n(X,{title:"Converters",children:e.
map(({from:t,to:o,patch:r},i)=>n("details",{class:"schema-converter",children:[n("summary",{children:["From ",n(x,{name:t})," to ",n(x,{name:o})]}),n(Cn,{content:r,label:`Patch of converter ${i+1}`})]},
`${t}
${o}`))})}function l_({name:e,subject:t}){let{versions:o,total:r,converters:i}=t,s=o.find(c=>!c.is_deleted)??o[0],{version:l=String(s.version)}=W(),a=r>o.length?`; the newest ${k(o.length)} are listed`:
"";return n(v,{children:[n(Be,{facts:[["Compatibility",t.compatibility],["Mode",t.mode],["Versions",k(r)+a]]}),n(Km,{versions:o,current:l}),t.can.read?n(i_,{name:e,versions:o,current:l}):n("p",{class:"\
caution",children:"Viewing the schemas requires permission to read this subject."}),i.length>0&&n(s_,{converters:i})]})}function zm(){let{name:e}=W(),t=ie(e?"schema":null,{name:e},{intervalMs:3e4});return e?
n(me,{kind:"Subject",title:e,children:n(fe,{state:t,children:o=>n(l_,{name:e,subject:o})})}):n(me,{title:"Schema",children:n("p",{class:"empty",children:["Choose a subject under ",n("a",{href:"/schema\
s",children:"Schemas"}),"."]})})}var a_=[{title:"Subject",sort:"name",cell:({name:e,versions:t})=>n(v,{children:[n(x,{name:e,page:"/schema"}),n(oe,{notes:t>0?[]:[{level:"notice",text:"deleted"}]})]})},{title:"Format",cell:e=>e.format},
{title:"Versions",sort:"-versions",hint:"Versions that are not deleted",isNumber:!0,cell:e=>k(e.versions)},{title:"Latest",isNumber:!0,cell:e=>e.latest},{title:"Registered",sort:"-changed",hint:"Time \
of the latest version",cell:e=>ae(e.created_ms)},{title:"Compatibility",cell:e=>e.compatibility}];function Qm(){return n(me,{title:"Schemas",children:n(Ze,{path:"schemas",intervalMs:1e4,label:"Subject\
s",columns:a_,rowKey:e=>e.name,empty:n(v,{children:["No subjects found. Add one with"," ",n("code",{children:"kontiki schema register orders-value order.avsc"}),"."]})})})}var c_=[{title:"Shard",sort:"name",cell:e=>n(v,{children:[n(x,{name:e.name}),n(oe,{notes:e.notes})]})},{title:"Leader",sort:"leader",hint:"Node that leads the shard",cell:e=>k(e.leader)},{title:"Repli\
cas",sort:"-trouble",hint:"Nodes that host a replica",cell:e=>n(oe,{notes:e.replicas})},{title:"Partitions",sort:"-partitions",hint:"Partitions and queues",isNumber:!0,cell:e=>k(e.partitions)},{title:"\
Term",sort:"-term",hint:"Raft term; increases with every election",isNumber:!0,cell:e=>k(e.term)}];function jm(){return n(me,{title:"Shards",children:[n("p",{class:"hint",children:"Each partition and \
queue belongs to a shard: a Raft group with replicas on several nodes. The leader handles all writes."}),n(Ze,{path:"shards",label:"Shards",columns:c_,rowKey:e=>e.name,empty:"Viewing shards requires p\
ermission to describe the cluster."})]})}function u_({store:e,event:t,previous:o}){let{stream:r,revision:i,tags:s}=t,l=a=>n(Cn,{content:t[a],label:`Revision ${i} ${a}`,download:F("/api/stream/download",{store:e,name:r,revision:i,part:a}),fileName:`${r}\
-${i}-${a}`});return n("li",{children:[n("div",{class:"stream-head",children:[n("h3",{children:n(x,{name:t.type})}),n("span",{class:"muted",children:["Revision ",i,", ",ae(t.time_ms),o&&`, ${Ne((t.time_ms-
o.time_ms)/1e3)} later`]}),n(ei,{store:e,tags:s})]}),l("data"),n("details",{children:[n("summary",{children:t.metadata.bytes>0?"Id and metadata":"Id"}),n(Be,{facts:[["Id",n(x,{name:t.id},"id")],["Posi\
tion",t.position]]}),t.metadata.bytes>0&&l("metadata")]})]})}function Ym({store:e,name:t}){let o=W().order==="newest",i=Ot("stream/events",{store:e,name:t,order:o?"newest":"oldest"}),s=()=>{gs(),i.restart()},
l=n("a",{href:pe({order:o?null:"newest"}),children:["Show ",o?"oldest":"newest"," first"]});return n(X,{title:"Timeline",actions:l,children:[n("ol",{class:"stream-timeline","aria-label":"Events",children:i.
rows.map((a,c)=>n(u_,{store:e,event:a,previous:i.rows[o?c+1:c-1]},a.revision))}),n(kt,{scan:{...i,restart:s}})]})}function m_({status:e,count_max:t,age_seconds_max:o,truncate_before:r}){return[t&&`keeps the newest ${t}`,o&&`keeps events for ${Ne(o)}`,r&&e!=="deleted"&&`truncated before revision ${r}`].filter(Boolean).
join("; ")||"none"}function Jm({status:e,first_revision:t}){if(e==="not_found")return"No event was ever appended to this stream. Check its name.";if(e==="deleted")return"This stream is deleted. An app\
end continues its revisions.";if(e==="tombstoned")return"This stream is deleted permanently, and accepts no events.";if(t===null)return"All events of this stream are truncated or expired.";if(t!=="0")
return`The events before revision ${t} are deleted, truncated or expired.`}function p_({store:e,name:t}){let o=ie("stream",{store:e,name:t},{intervalMs:0}),r=n("a",{href:F("/events",{store:e}),children:e?
n(x,{name:e}):"default"});return n(fe,{state:o,children:i=>n(v,{children:[n(Be,{facts:[["Store",r],["Last revision",i.revision??void 0],["Oldest event",i.first_ms===null?void 0:ae(i.first_ms)],["Limit\
s",m_(i)]]}),Jm(i)&&n("p",{class:"caution",children:Jm(i)}),i.first_revision!==null&&n(Ym,{store:e,name:t})]})})}function Zm(){let{store:e,name:t}=W();return t?n(me,{kind:"Stream",title:t,children:n(Vt,
{children:n(p_,{store:e,name:t})})}):n(me,{title:"Stream",children:n("p",{class:"empty",children:["Choose a stream under ",n("a",{href:"/events",children:"Events"}),"."]})})}var mo=e=>BigInt(e).toLocaleString("en");var Xm=({partition:e})=>e?Number(e):null,ep=({records:e,bytes:t})=>e===null?"all records":`all records (${K(e,"record")}, ${be(t)})`;function tp({name:e,topic:t,onChange:o}){let r=async(i,s)=>{let l=await Fo(
i,s),{partition:a,offset:c}=await re("topic/send",{name:e,partition:Xm(i),content:l});return o(),`Stored in partition ${a}${c?` at offset ${mo(c)}`:""}.`};return n(ge,{label:"Send record",confirm:"Sen\
d",isAllowed:t.can.write,onSubmit:r,children:[n(Do,{label:"Value",allowsTombstone:!0}),n(R,{label:"Partition",hint:"If empty, the key decides. Without a key, it is 0.",children:n("input",{name:"partit\
ion",type:"number",min:0,max:t.partitions-1})})]})}function d_({name:e,topic:t}){let[o,r]=B(""),[i,s]=B(""),l=i?`the records before offset ${i}`:"all records";return n(v,{children:[n(R,{label:"Partiti\
on",children:n("input",{name:"partition",type:"number",min:0,max:t.partitions-1,placeholder:"All",required:i!=="",onInput:a=>r(a.currentTarget.value)})}),n(R,{label:"Before offset",hint:"Keeps this of\
fset and later ones. Needs a partition.",children:n("input",{name:"before",inputMode:"numeric",pattern:"\\d+",autocomplete:"off",onInput:a=>s(a.currentTarget.value)})}),n("p",{class:"caution",children:[
"This permanently deletes"," ",o?`${l} in partition ${o}`:ep(t)," of"," ",n(x,{name:e}),", even those that consumers have not read."]})]})}function np({name:e,topic:t,onChange:o}){let r=async i=>{let s={
name:e,partition:Xm(i),before:i.before||null};await re("topic/purge",s).finally(o)};return n(ge,{label:"Purge",title:"Delete records",confirm:"Delete records",isAllowed:t.can.delete,isDestructive:!0,typeName:e,
onSubmit:r,children:n(d_,{name:e,topic:t})})}function op({name:e,topic:t}){let o=async()=>{await re("topic/delete",{name:e}),de("/topics")};return n(ge,{label:"Delete topic",title:"Delete topic",confirm:"\
Delete topic",isAllowed:t.can.delete,isDestructive:!0,typeName:e,onSubmit:o,children:n("p",{class:"caution",children:["This permanently deletes ",n(x,{name:e})," with its settings and ",ep(t),". Its p\
roducers and consumers will fail."]})})}function rp({name:e,topic:t}){let o=async r=>{let{set:i,reset:s}=xi(r,t.settings);Object.keys(i).length+s.length>0&&await re("topic/alter",{name:e,set:i,reset:s})};
return n(ge,{label:"Edit settings",confirm:"Save",isAllowed:t.can.alter,onSubmit:o,children:[n("p",{class:"caution",children:"A lower retention, or compaction, permanently deletes stored records."}),n(
Si,{settings:t.settings})]})}function ip({name:e,topic:t}){let o=async({total:r})=>{await re("topic/add-partitions",{name:e,total:Number(r)})};return n(ge,{label:"Add partitions",isAllowed:t.can.add_partitions,
onSubmit:o,children:[n(R,{label:"New total",hint:`The topic has ${K(t.partitions,"partition")}.`,children:n("input",{name:"total",type:"number",required:!0,min:t.partitions+1,max:1e4})}),n("p",{class:"\
caution",children:"Keys will map to other partitions, so new records of a key may be read before its old ones. Partitions cannot be removed."})]})}var f_=5e3,g_=[{title:"Group",cell:e=>n(x,{name:e.name,page:"/group"})},{title:"Lag in this topic",isNumber:!0,cell:e=>k(e.lag)},{title:"Members",isNumber:!0,cell:e=>k(e.members)},{title:"State",cell:e=>e.
state}],h_=[{title:"Subscription",cell:({name:e})=>n("a",{href:F("/subscriptions",{search:e}),children:n(x,{name:e})})},{title:"Lag in all its topics",isNumber:!0,cell:e=>k(e.lag)},{title:"Pattern",cell:e=>n(
x,{name:e.pattern})}];function sp({top:{rows:e,total:t}}){return t>e.length?n("p",{class:"hint",children:["Showing the ",k(e.length)," of ",k(t)," with the largest lag."]}):null}function lp({name:e}){
let t=ie("topic/consumers",{name:e},{intervalMs:f_});return n(fe,{state:t,children:({groups:o,subscriptions:r,has_all_groups:i})=>n(v,{children:[n(X,{title:"Groups",children:[!i&&n("p",{class:"caution",
children:"Groups may be missing: not all shard leaders have responded."}),n(ce,{label:"Groups",columns:g_,rows:o.rows,rowKey:s=>s.name,empty:n(v,{children:["No group reads this topic. Start one with",
" ",n("code",{children:["kontiki consume ",e," --group NAME"]}),"."]})}),n(sp,{top:o})]}),n(X,{title:"Subscriptions",children:[n(ce,{label:"Subscriptions",columns:h_,rows:r.rows,rowKey:s=>s.name,empty:"\
No durable subscription selects this topic."}),n(sp,{top:r})]})]})})}var ap=e=>e===null?"\u2013":mo(e),b_=e=>[{title:"Partition",sort:"name",cell:t=>n(v,{children:[n("a",{href:F("/topic",{name:e,partition:t.name}),children:["Partition ",t.name]}),t.end===null&&n(oe,{notes:[
{level:"critical",text:"unavailable"}]})]})},{title:"Records",sort:"-records",isNumber:!0,cell:t=>k(t.records)},{title:"Stored",sort:"-bytes",isNumber:!0,cell:t=>be(t.bytes)},{title:"First offset",isNumber:!0,
cell:t=>ap(t.start)},{title:"Next offset",isNumber:!0,cell:t=>ap(t.end)},{title:"Leader",sort:"leader",hint:"Node that leads it",cell:t=>k(t.leader)},{title:"Replicas",hint:"Nodes that host it",cell:t=>t.
replicas.join(", ")},{title:"Shard",cell:t=>k(t.shard)}];function cp({name:e,topic:t}){return n(X,{title:"Partitions",actions:n(ip,{name:e,topic:t}),children:n(Ze,{path:"topic/partitions",params:{name:e},
intervalMs:5e3,label:"Partitions",columns:b_(e),rowKey:o=>o.name,empty:"No partitions."})})}var up=e=>`${e.partition}-${e.offset}`,__=[{title:"Offset",cell:e=>n("a",{href:pe({record:up(e)}),"aria-label":`Offset ${mo(e.offset)} in partition ${e.partition}`,children:mo(e.offset)})},{title:"Par\
tition",cell:e=>e.partition},{title:"Time",cell:e=>ae(e.time_ms)},{title:"Key",cell:e=>n("span",{class:"topic-key",children:n(Qt,{content:e.key,absent:"none"})})},{title:"Value",cell:e=>n("span",{class:"\
topic-value",children:n(Qt,{content:e.value})})},{title:"Size",isNumber:!0,cell:e=>be(e.value?.bytes??0)}];function Pi({rows:e,omitted:t,empty:o}){let{unavailable:r=0,deleted:i=0,withheld:s=0}=t;return n(
v,{children:[r>0&&n("p",{class:"caution",children:["This list is incomplete: no response for ",K(r,"partition"),"."]}),i>0&&n("p",{class:"caution",children:["Deleted before they could be shown: up to ",
K(i,"record"),"."]}),s>0&&n("p",{class:"caution",children:["An ",n("a",{href:"/transactions",children:"open transaction"})," holds back up to"," ",K(s,"record"),". Select Uncommitted to include them."]}),
n(ce,{label:"Records",columns:__,rows:e,rowKey:up,empty:o})]})}var y_=1e3,v_=1e4,w_=200;function mp({params:e}){let[t,o]=B({rows:[],skipped:0}),[r,i]=B(!1),s=xe(null);_e(()=>{if(r)return;let g=new AbortController,_=0,b=async()=>{let C={...e,cursor:s.current},A=AbortSignal.
any([g.signal,AbortSignal.timeout(v_)]),V=await oo("topic/records",C,A);g.signal.aborted||(s.current=V.next,o(N=>({rows:[...V.rows,...N.rows].slice(0,w_),skipped:N.skipped+V.skipped,omitted:V})))},w=async()=>{
try{document.hidden||await b()}catch(C){if(g.signal.aborted)return;let A=Nt(C);if(o(V=>({...V,error:A})),[400,401,403].includes(A.status))return i(!0)}g.signal.aborted||(_=setTimeout(w,y_))};return w(),
()=>{g.abort(),clearTimeout(_)}},[r]);let{rows:l,skipped:a,omitted:c,error:p}=t;return n(v,{children:[n(Ue,{error:p}),n("div",{class:"toolbar",children:[n("p",{class:"hint",role:"status",children:r?"P\
aused.":c&&!p?"Following.":"Connecting\u2026"}),n("button",{type:"button",onClick:()=>i(!r),children:r?"Resume":"Pause"}),a>0&&n("p",{class:"note warning",children:["Skipped about ",K(a,"record")," to\
 keep up."]})]}),n(Pi,{rows:l,omitted:c??{},empty:"No new records yet."})]})}var S_=24;function pp({name:e,address:t,uncommitted:o}){let[r,i]=t.split("-"),s={name:e,partition:r,offset:i,uncommitted:o},l=ie("topic/record",s,{intervalMs:0}),a=`${e}/${r}/${i}`,c=()=>de(pe({record:null}),
{replace:!0});return n(Nn,{title:`Record ${a}`,onClose:c,children:[n(fe,{state:l,children:({time_ms:p,key:d,value:g,headers:_=[]})=>{let b=d!==null&&(d.bytes>S_||d.format!=="text");return n("div",{class:"\
topic-record",children:[n(Be,{facts:[["Time",ae(p)],["Key",b?void 0:n(Qt,{content:d,absent:"none"})],["History",n("a",{href:F("/messages",{id:a}),children:"See who has read it"})]]}),b&&n(v,{children:[
n("h3",{children:"Key"}),n(Cn,{label:"Key",content:d,download:F("/api/topic/download",{...s,key:!0}),fileName:`${e}-${t}-key`})]}),n("h3",{children:"Value"}),n(Cn,{label:"Value",content:g,download:F("\
/api/topic/download",s),fileName:`${e}-${t}`}),n("h3",{children:"Headers"}),n(Xr,{headers:_})]})}}),n("div",{class:"actions",children:n(zt,{})})]})}var x_=["from","offset","time_ms","partition","key","filter","language","uncommitted"],N_={newest:"Newest first",oldest:"Oldest first",offset:"From an offset",time:"From a time",live:"Follow live"},k_={
"":"CEL","header-policy":"Header policy","body-policy":"Body policy"},fp=e=>Object.fromEntries(x_.map(t=>[t,e[t]])),gp=()=>fp(W());function T_(e){let t=new Date(Number(e)),o=new Date(t.getTime()-t.getTimezoneOffset()*
6e4);return Number.isNaN(o.getTime())?"":o.toISOString().slice(0,19)}var dp=(e,t="")=>Object.entries(e).map(([o,r])=>n("option",{value:o,defaultSelected:o===t,children:r},o));function hp({selection:e,
partitions:t,onRepeat:o}){let[r,i]=B(e.from??"newest"),s=xe(null);_e(()=>{i(e.from??"newest"),s.current?.reset()},[JSON.stringify(e)]);let l=a=>{let c=ft(a),p=c.time&&String(new Date(c.time).getTime()),
d=pe(fp({...c,time_ms:p}));d===location.pathname+location.search?o():de(d)};return n("form",{ref:s,class:"toolbar topic-search","aria-label":"Select records",onSubmit:a=>{a.preventDefault(),l(a.currentTarget)},
children:[n(R,{label:"Show",children:n("select",{name:"from",onChange:a=>i(a.currentTarget.value),children:dp(N_,e.from)})}),r==="offset"&&n(R,{label:"Offset",children:n("input",{name:"offset",required:!0,
inputMode:"numeric",pattern:"\\d+",defaultValue:e.offset??""})}),r==="time"&&n(R,{label:"Time",children:n("input",{name:"time",type:"datetime-local",required:!0,step:1,defaultValue:T_(e.time_ms)})}),n(
R,{label:"Partition",children:n("input",{name:"partition",type:"number",min:0,max:t-1,placeholder:"All",defaultValue:e.partition??""})}),n(R,{label:"Key",children:n("input",{name:"key",placeholder:"An\
y",defaultValue:e.key??""})}),n(R,{label:"Filter",children:n("input",{name:"filter",placeholder:"body.total > 100",maxLength:2e3,spellcheck:!1,defaultValue:e.filter??""})}),n(R,{label:"Language",children:n(
"select",{name:"language",children:dp(k_,e.language)})}),n("label",{class:"topic-option",title:"Include records of open and aborted transactions",children:[n("input",{name:"uncommitted",type:"checkbox",
value:"true",defaultChecked:e.uncommitted==="true"})," ","Uncommitted"]}),n("button",{type:"submit",class:"primary",children:"Apply"})]})}var vl=500,wl=200;function C_({name:e,selection:t,isMerged:o}){let{from:r="newest",key:i,filter:s}=t,l=r==="newest"?-1:1,a=Ot("topic/records",{name:e,...t},{merge:(d,g)=>[...d,...g].slice(-vl)}),c=[...a.
rows];o&&c.sort((d,g)=>l*(d.time_ms-g.time_ms));let p=()=>a.isRunning?n("span",{class:"loading",children:"Reading\u2026"}):a.next!==null||a.unavailable||a.withheld?"No records found so far.":s?"No rec\
ord matches. A filter that names a missing field does not match.":i||r==="offset"||r==="time"?"No record matches.":n(v,{children:["No records. Send one here, or with ",n("code",{children:["kontiki pro\
duce ",e]}),"."]});return n(v,{children:[n(kt,{scan:a}),c.length===vl&&n("p",{class:"hint",children:["Showing the ",vl," found last."]}),n(Pi,{rows:c,omitted:a,empty:p()})]})}function bp({name:e,topic:t,
changes:o}){let r=gp(),{record:i}=W(),[s,l]=B(0);if(!t.can.read)return n("p",{class:"empty",children:"Viewing records requires permission to read the topic."});let a=r.partition?1:t.partitions,c=r.from===
"live";return n(v,{children:[n(hp,{selection:r,partitions:t.partitions,onRepeat:()=>l(s+1)}),a>wl&&n("p",{class:"caution",children:[c?`Only the first ${wl} partitions are followed.`:`Partitions are re\
ad in groups of ${wl}, one group after the other.`," ","Enter a partition to see a later one."]}),c?n(mp,{params:{name:e,...r}},F(String(s),r)):n(C_,{name:e,selection:r,isMerged:a>1},`${o} ${s}`),i&&n(
pp,{name:e,address:i,uncommitted:r.uncommitted},i)]})}var Ai=(e,t)=>e.settings.find(o=>o.name===t)?.value??"";function P_(e){return[[e.unavailable>0,{level:"critical",text:`${K(e.unavailable,"partition")} unavailable`}],[Ai(e,"cleanup_policy").includes("\
compact"),{level:"notice",text:"compacted"}],[Ai(e,"event_store")==="true",{level:"notice",text:"event store"}]].filter(([o])=>o).map(([,o])=>o)}function A_({changes:e,...t}){let{name:o,topic:r}=t,i=Ai(
r,"schema_subject"),s=Ai(r,"cleanup_policy").includes("compact"),l=()=>n(Vt,{children:n(bp,{...t,changes:e})}),a=()=>n(X,{title:"Settings",actions:n(rp,{...t}),children:[i&&n("p",{children:["Values mu\
st match ",n("a",{href:F("/schema",{name:i}),children:"their schema"}),"."]}),n(wi,{settings:r.settings})]});return n(v,{children:[n(gn,{nodes:r.silent}),n(Sn,{figures:[[s?"Records, at most":"Records",
k(r.records)],["Stored",be(r.bytes)],["Partitions",k(r.partitions)],["In/s",Je(r.flow?.records_in)],["Out/s",Je(r.flow?.records_out)]]}),n(xn,{tabs:{records:["Records",l],partitions:["Partitions",()=>n(
cp,{...t})],consumers:["Consumers",()=>n(lp,{name:o})],charts:["Charts",()=>n(Zt,{kind:"topic",name:o})],settings:["Settings",a]}})]})}function _p(){let{name:e=""}=W(),t=ie(e?"topic":null,{name:e},{intervalMs:5e3}),
[o,r]=B(0);if(!e)return n(me,{title:"Topic",children:n("p",{class:"empty",children:["Choose a topic from ",n("a",{href:"/topics",children:"the list"}),"."]})});let i=t.data,s=()=>r(a=>a+1),l=i&&n(v,{children:[
n(tp,{name:e,topic:i,onChange:s}),n(np,{name:e,topic:i,onChange:s}),n(op,{name:e,topic:i})]});return n(me,{kind:"Topic",title:e,notes:i&&P_(i),actions:l,children:n(fe,{state:t,children:a=>n(A_,{name:e,
topic:a,changes:o})})})}var po=(e,t,o,r)=>({title:e,sort:t,cell:o,hint:r,isNumber:!0}),V_=[{title:"Topic",sort:"name",cell:e=>n(x,{name:e.name,page:"/topic"})},po("Partitions","-partitions",e=>k(e.partitions)),po("Records","\
-records",e=>k(e.records),"Number of stored records"),po("Stored","-bytes",e=>be(e.bytes),"Total size of the stored records"),po("In/s","-records_in",e=>Je(e.flow?.records_in),"Records written per sec\
ond"),po("Out/s","-records_out",e=>Je(e.flow?.records_out),"Records read per second by all consumers"),po("Bytes in/s","-bytes_in",e=>be(e.flow?.bytes_in)),po("Bytes out/s","-bytes_out",e=>be(e.flow?.
bytes_out))];async function E_({name:e,partitions:t,...o}){let r=Object.fromEntries(Object.entries(o).filter(([,i])=>i));await re("topic/create",{name:e,partitions:Number(t),settings:r}),de(F("/topic",
{name:e}))}function M_(){return n(ge,{label:"Create topic",confirm:"Create",onSubmit:E_,children:[n(R,{label:"Name",hint:"Letters, digits, dots, underscores and hyphens.",children:n("input",{name:"nam\
e",required:!0,maxLength:249,autocomplete:"off"})}),n(R,{label:"Partitions",hint:"You can add partitions later, but not remove them.",children:n("input",{name:"partitions",type:"number",required:!0,min:1,
max:1e4,defaultValue:"1"})}),n(R,{label:"Cleanup",children:n("select",{name:"cleanup_policy",children:[n("option",{value:"",children:"Delete old records"}),n("option",{value:"compact",children:"Compac\
t: keep the newest record of each key"}),n("option",{value:"compact,delete",children:"Compact, and delete old records"})]})}),n(R,{label:"Retention",hint:"Such as 12h or 30d; -1 for no limit; empty fo\
r the default.",children:n("input",{name:"retention_ms",autocomplete:"off"})})]})}function yp(){return n(me,{title:"Topics",actions:n(M_,{}),children:n(Ze,{path:"topics",label:"Topics",columns:V_,rowKey:e=>e.
name,empty:n(v,{children:["No topics. Create one here, or with ",n("code",{children:"kontiki topic create NAME"}),"."]})})})}var R_=60,jo={partitions:["partition","/topic","Consumers with read_committed cannot read past it."],leases:["pinned lease","/queue","These messages are not redelivered, expired or purged."],offsets:[
"pending offset","/group","A new owner of these partitions waits."],messages:["staged message","/queue","They count toward the queue's limits."],records:["staged record","/topic","Nothing; they are in\
visible until the commit."]},Vi=({is_kafka:e})=>e?"Kafka transaction":"Unit of work",Sl=({state:e})=>e==="committed"||e==="aborted";function Ei(e){return{level:!Sl(e)&&e.age>=R_?"warning":"notice",text:e.
state}}function Mi({holdings:e,limit:t}){let{rows:o,omitted:r,unavailable:i}=e,s=r+Math.max(o.length-t,0);return n("ul",{class:"transactions-holdings",children:[o.slice(0,t).map(({kind:l,name:a,count:c})=>n(
"li",{children:[K(c,jo[l][0])," in ",n(x,{name:a,page:jo[l][1]})]},`${l} ${a}`)),s>0&&n("li",{children:["writes to ",K(s,"other object")]}),i.length>0&&n("li",{children:["unknown writes on shard ",i.join(
", ")]})]})}var L_=10;function vp({transaction:e}){let{id:t,state:o,is_kafka:r,holdings:i,can:s}=e,l=c=>async()=>{await re("transaction/decide",{id:t,decision:c})},a=i&&n(Mi,{holdings:i,limit:L_});return n(v,{children:[
o==="prepared"&&n(ge,{label:"Commit",title:"Commit this unit of work?",isAllowed:s.decide,onSubmit:l("commit"),children:[n("p",{children:"All its writes take effect. This cannot be undone."}),a,n("p",
{class:"caution",children:"If it is part of a two-phase commit, check first that the other database has committed it."})]}),(o==="prepared"||o==="open")&&n(ge,{label:"Abort",title:r?"Abort this Kafka \
transaction?":"Abort this unit of work?",isAllowed:s.decide,isDestructive:!0,onSubmit:l("abort"),children:[n("p",{children:[r?"Its records and offsets are discarded, and its producer cannot commit it.":
"Its writes are discarded, and its leases, offsets and key are freed."," ","This cannot be undone."]}),a,o==="prepared"&&n("p",{class:"caution",children:"If it is part of a two-phase commit, check fir\
st that the other database has not committed it, and no longer can."})]})]})}var D_={open:"Its client can still add writes.",prepared:"It waits for a commit or an abort, without a deadline.",committing:"It is committed, but some shards have not applied its writes yet.",aborting:"\
It is aborted, but some shards have not discarded its writes yet.",committed:"All its writes have taken effect.",aborted:"All its writes were discarded."},F_=[{title:"Name",cell:({kind:e,name:t})=>n(x,
{name:t,page:jo[e][1]})},{title:"Holds",cell:({kind:e,count:t})=>K(t,jo[e][0])},{title:"Effect on others",cell:({kind:e})=>jo[e][2]}];function O_({rows:e,omitted:t,unavailable:o}){let r=t>0||o.length>
0;return n(X,{title:"Holdings",children:[o.length>0&&n("p",{class:"caution",children:["This list is incomplete: no response from ",n("a",{href:"/shards",children:"shard"})," ",o.join(", "),"."]}),n(ce,
{label:"Holdings",columns:F_,rows:e,rowKey:({kind:i,name:s})=>`${i} ${s}`,empty:r?"None can be shown.":"It holds no queue, topic or group."}),t>0&&n("p",{class:"hint",children:["It also writes to ",K(
t,"other object"),"."]})]})}function I_({transaction:e}){let{id:t,name:o,is_kafka:r,state:i,started_ms:s,timeout:l,shards:a,holdings:c}=e,p=o?n(x,{name:o}):void 0;return n(v,{children:[n("p",{role:"st\
atus",children:D_[i]}),n(Be,{facts:[["Id",t],[r?"Transactional id":"Idempotency key",p],["Started",`${ae(s)} (${Ne(e.age)} ago)`],["Times out in",l===null?void 0:Ne(l)],["Shards",a.join(", ")]]}),c&&!Sl(
e)&&n(O_,{...c})]})}function wp({id:e}){let t=ie("transaction",{id:e}),{data:o}=t;return n(me,{kind:o?Vi(o):"Transaction",title:o?.name||e,notes:o?[Ei(o)]:[],actions:o&&n(vp,{transaction:o}),children:[
n(fe,{state:t,children:r=>n(I_,{transaction:r})}),n("p",{children:n("a",{href:"/transactions",children:"All transactions"})})]})}var Sp=({id:e,name:t})=>F("/transactions",{id:e,name:t||e}),$_=[{title:"Name",hint:"Idempotency key or transactional id",cell:e=>n("a",{href:Sp(e),children:n(x,{name:e.name||e.id})})},{title:"State",cell:e=>n(
oe,{notes:[Ei(e)]})},{title:"Age",isNumber:!0,cell:e=>Ne(e.age)},{title:"Times out in",isNumber:!0,cell:({state:e,timeout:t})=>e==="prepared"?"never":Ne(t)},{title:"Kind",cell:Vi},{title:"Holds",cell:e=>e.
holdings?n(Mi,{holdings:e.holdings,limit:3}):n("a",{href:Sp(e),children:"Show"})}];function H_({list:e,unavailable:t}){return e.total>0?"Nothing matches.":t.length>0?"The other shards have no unfinish\
ed transaction.":"No unfinished transactions found. Most finish within milliseconds."}function q_(e){let{list:t,is_truncated:o,unavailable:r}=e;return n(v,{children:[r.length>0&&n("p",{class:"caution",
children:["This list is incomplete: no response from ",n("a",{href:"/shards",children:"shard"})," ",r.join(", "),"."]}),o&&n("p",{class:"caution",children:["There are too many transactions to examine \
here. List all with"," ",n("code",{children:"kontiki transaction list"}),"."]}),n(ce,{label:"Transactions",columns:$_,rows:t.rows,rowKey:({id:i})=>i,empty:H_(e)}),t.found>t.rows.length&&n("p",{class:"\
hint",children:["These are the oldest ",k(t.rows.length)," of ",k(t.found),". Search to find others."]})]})}function B_(){let{search:e}=W(),o=ie("transactions",{search:e},{intervalMs:5e3,keepsData:!0});
return n(me,{title:"Transactions",children:[n("p",{class:"hint",children:"Unfinished units of work and Kafka transactions, oldest first. Open one to commit or abort it."}),n(kn,{label:"Search transact\
ions"}),n(fe,{state:o,children:r=>n(q_,{...r})})]})}function xp(){let{id:e}=W();return e?n(wp,{id:e}):n(B_,{})}var Ri={"/":{Component:bm},"/queues":{Component:Hm},"/queue":{Component:Im,parent:"/queues"},"/topics":{Component:yp},"/topic":{Component:_p,parent:"/topics"},"/groups":{Component:nm},"/group":{Component:tm,
parent:"/groups"},"/subscriptions":{Component:cm},"/exchanges":{Component:vc},"/exchange":{Component:bc,parent:"/exchanges"},"/messages":{Component:am},"/events":{Component:Za},"/stream":{Component:Zm,
parent:"/events"},"/schemas":{Component:Qm},"/schema":{Component:zm,parent:"/schemas"},"/transactions":{Component:xp},"/connections":{Component:Ka},"/access":{Component:Ga},"/history":{Component:om},"\
/shards":{Component:jm}},Np=[[["/","Overview"],["/history","History"],["/messages","Find a message"]],[["/queues","Queues"],["/exchanges","Exchanges"],["/topics","Topics"],["/groups","Groups"],["/subs\
criptions","Subscriptions"]],[["/events","Events"],["/schemas","Schemas"],["/transactions","Transactions"]],[["/connections","Connections"],["/access","Access"],["/shards","Shards"]]];function U_(){let e=Ri[location.pathname].parent??location.pathname;return n("nav",{class:"pages","aria-label":"Pages",children:Np.map(t=>n("ul",{children:t.map(([o,r])=>n("li",{children:n("a",{href:o,
"aria-current":o===e?"page":void 0,children:r})},o))},t[0][0]))})}function G_({state:{data:e,error:t,loadedMs:o}}){if(!t)return null;let r=t.status===0&&e?`Node ${e.node} is not responding.`:t.message,
i=t.status===401||t.status===403;return n("p",{class:"banner",role:"alert",children:[r,i&&" Reload the page to log in.",e&&` Showing data from ${ae(o)}.`]})}function W_(){let[e]=xa(console.error),{Component:t}=Ri[location.
pathname];return e?n(Ue,{error:e}):n(t,{})}function K_(){let{name:e=""}=W(),t=ie("session",{},{isHeartbeat:!0}),{data:o,error:r}=t,i=xe(null),s=`${location.pathname}?${e}`,l=xe(s);return _e(()=>{l.current!==
s&&(l.current=s,i.current?.focus({preventScroll:!0}),scrollTo(0,0))},[s]),n(hs.Provider,{value:{session:o,isStale:r!==void 0},children:[n("header",{class:r&&"stale",children:[n("a",{class:"skip",href:"\
#content",children:"Skip to content"}),n("a",{class:"brand",href:"/",children:[n("img",{src:"/icon.svg",alt:"",width:"24",height:"24"}),"Kontiki"]}),n("p",{class:"health",role:"status",children:o?.health&&
!r&&n("a",{href:"/",children:n(oe,{notes:[o.health]})})}),n(U_,{})]}),n("main",{ref:i,id:"content",tabIndex:-1,children:[n(G_,{state:t}),n("div",{class:r&&"stale",children:n(W_,{},s)})]}),n("footer",{
children:[n("p",{children:[o&&`Served by node ${o.node}, Kontiki ${o.version}. `,`Times are in ${Ra}. `,o?.user&&n(v,{children:["Logged in as ",n(x,{name:o.user}),"."," "]}),o?.write_refusal&&`Read-on\
ly: ${o.write_refusal}.`]}),n("p",{children:[n("a",{href:"/metrics",children:"Metrics"})," ",n("a",{href:"/readyz",children:"Readiness"})]})]})]})}document.addEventListener("keydown",e=>{let t=e.target instanceof
Element&&e.target.matches("input, textarea, select"),o=document.querySelector("[type=search]");e.key!=="/"||t||e.ctrlKey||e.metaKey||!o||(e.preventDefault(),o.focus())});Pa(e=>Object.hasOwn(Ri,e));ma(
n(K_,{}),document.getElementById("console"));
/*
diff 10.0.1

BSD 3-Clause License

Copyright (c) 2009-2015, Kevin Decker <kpdecker@gmail.com>
All rights reserved.

Redistribution and use in source and binary forms, with or without
modification, are permitted provided that the following conditions are met:

1. Redistributions of source code must retain the above copyright notice, this
   list of conditions and the following disclaimer.

2. Redistributions in binary form must reproduce the above copyright notice,
   this list of conditions and the following disclaimer in the documentation
   and/or other materials provided with the distribution.

3. Neither the name of the copyright holder nor the names of its
   contributors may be used to endorse or promote products derived from
   this software without specific prior written permission.

THIS SOFTWARE IS PROVIDED BY THE COPYRIGHT HOLDERS AND CONTRIBUTORS "AS IS"
AND ANY EXPRESS OR IMPLIED WARRANTIES, INCLUDING, BUT NOT LIMITED TO, THE
IMPLIED WARRANTIES OF MERCHANTABILITY AND FITNESS FOR A PARTICULAR PURPOSE ARE
DISCLAIMED. IN NO EVENT SHALL THE COPYRIGHT HOLDER OR CONTRIBUTORS BE LIABLE
FOR ANY DIRECT, INDIRECT, INCIDENTAL, SPECIAL, EXEMPLARY, OR CONSEQUENTIAL
DAMAGES (INCLUDING, BUT NOT LIMITED TO, PROCUREMENT OF SUBSTITUTE GOODS OR
SERVICES; LOSS OF USE, DATA, OR PROFITS; OR BUSINESS INTERRUPTION) HOWEVER
CAUSED AND ON ANY THEORY OF LIABILITY, WHETHER IN CONTRACT, STRICT LIABILITY,
OR TORT (INCLUDING NEGLIGENCE OR OTHERWISE) ARISING IN ANY WAY OUT OF THE USE
OF THIS SOFTWARE, EVEN IF ADVISED OF THE POSSIBILITY OF SUCH DAMAGE.

preact 11.3.0

The MIT License (MIT)

Copyright (c) 2015-present Jason Miller

Permission is hereby granted, free of charge, to any person obtaining a copy
of this software and associated documentation files (the "Software"), to deal
in the Software without restriction, including without limitation the rights
to use, copy, modify, merge, publish, distribute, sublicense, and/or sell
copies of the Software, and to permit persons to whom the Software is
furnished to do so, subject to the following conditions:

The above copyright notice and this permission notice shall be included in all
copies or substantial portions of the Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY,
FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE
AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER
LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM,
OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE
SOFTWARE.

uplot 1.6.32

The MIT License (MIT)

Copyright (c) 2022 Leon Sorokin

Permission is hereby granted, free of charge, to any person obtaining a copy
of this software and associated documentation files (the "Software"), to deal
in the Software without restriction, including without limitation the rights
to use, copy, modify, merge, publish, distribute, sublicense, and/or sell
copies of the Software, and to permit persons to whom the Software is
furnished to do so, subject to the following conditions:

The above copyright notice and this permission notice shall be included in
all copies or substantial portions of the Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY,
FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE
AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER
LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM,
OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN
THE SOFTWARE.
*/
